/**
 * What every protocol of clients must do. A protocol's test gives `open(url, { token, channel })`, which connects a
 * real client, subscribes it, and resolves with `{ send, close, messages, publications, closed }`.
 */
import { expect, test } from "bun:test";
import { FlotillaError } from "../../mod.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { failureOf, LogNodes } from "../support/log_nodes.ts";
import { firstSeed } from "../support/measure.ts";
import { until } from "../support/until.ts";

const BYTES = Uint8Array.of(0, 10, 32, 255);

export function protocolSuite(protocol, open) {
  /** Ann is on node a, and `other` is node b. */
  async function start(channel = "room") {
    const heard = [], requests = [];
    const nodes = await LogNodes.start(2, { channels: { kept: { history: { entries: 10 } } } }, {
      authenticate({ url, headers }) {
        const token = new URL(url).searchParams.get("token");
        requests.push([token, headers.get("authorization")]);
        return token === "wrong" ? null : { connectionId: token, userId: token };
      },
      onMessage: (_id, data) => void heard.push(data),
    });
    const url = `${nodes.nodes[0].url}/ws`,
      ann = await open(url, { token: "ann", channel }),
      other = nodes.clusters[1];
    await other.channel(channel).add("ann");
    const dispose = () => (ann.close(), nodes[Symbol.asyncDispose]());
    return { ann, url, heard, requests, other, [Symbol.asyncDispose]: dispose };
  }

  test("text and bytes travel unchanged and in order, in both directions", async () => {
    await using it = await start();
    const all = ["grüß dich", BYTES, "", "x".repeat(300_000)];
    for (const data of all) {
      it.ann.send(data);
      await it.other.routeMessage("ann", data);
    }
    await until("all have arrived", () => it.heard.length === 4 && it.ann.messages.length === 4);
    expect([it.heard, it.ann.messages]).toEqual([all, all]);
  });

  test.each(["room", "kept"])(
    "the publications in the channel '%s' arrive once and in order",
    async (name) => {
      await using it = await start(name);
      const channel = it.other.channel(name);
      await channel.publish("not for her", { except: "ann" });
      for (const data of ["one", BYTES]) await channel.publish(data);
      await until("both have arrived", () => it.ann.publications.length >= 2);
      await channel.publish("passing", { ephemeral: true });
      await until("the third has arrived", () => it.ann.publications.length >= 3);
      expect(it.ann.publications).toEqual(["one", BYTES, "passing"]);
    },
  );

  test("broadcasts and messages to the user arrive", async () => {
    await using it = await start();
    await it.other.broadcast("to all");
    await it.other.user("ann").publish("to her");
    await until("both have arrived", () => it.ann.messages.length === 2);
    expect(it.ann.messages).toEqual(["to all", "to her"]);
  });

  test("authenticate sees a token that follows the handshake, and a wrong one closes with 4001", async () => {
    await using it = await start();
    expect(await open(it.url, { token: "wrong" }).then(() => "open", ({ cause }) => cause.code)).toBe(4001);
    expect(it.requests).toEqual([["ann", "Bearer ann"], ["wrong", "Bearer wrong"]]);
  });

  test("a request and a framed stream are refused exactly if the protocol lacks them", async () => {
    await using it = await start();
    const asked = await failureOf(it.other.request("ann", "there?"));
    const { outcome } = await it.other.deliverStream("ann", new Blob(["abc"]).stream(), {
      delivery: "framed",
    });
    expect([asked?.code === "unauthorized", outcome === "unauthorized"]).toEqual([
      !protocol.requests,
      !protocol.hasStreams,
    ]);
  });

  test("the client learns the code with which the application closes it", async () => {
    await using it = await start();
    await it.other.user("ann").close(4001, "goodbye");
    expect(await it.ann.closed).toMatchObject({ code: 4001, reason: "goodbye" });
  });

  test("any bytes are a command, or else malformed", () => {
    const random = seededRandom(firstSeed(1));
    for (let round = 0; round < 20_000; round++) {
      const frame = new Uint8Array(random.bytes(round % 60)).map((byte) => byte % 40);
      if (round % 2 === 0 && frame.length > 0) frame[0] = 32;
      try {
        expect(typeof protocol.decode(frame).kind).toBe("string");
      } catch (thrown) {
        expect(thrown instanceof FlotillaError && thrown.code).toBe("malformed");
      }
    }
  });
}
