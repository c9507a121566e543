/**
 * What every protocol of clients must do.
 *
 * A kind of client (see clients.ts) has a `protocol` and `open(site, { token, channel })`. It may also have its own
 * `decode(frame)`, `serveOptions`, and a `start()` that replaces `LogNodes.start()`. `open()` connects a real client to
 * the first node and subscribes it. It rejects with the refusal's code in `cause.code`, or resolves with:
 * - `send(data)` and `close()`
 * - `leave()`, and `comeBack(node)`, which resolves when the client has subscribed again
 * - `messages()` and `publications()`: the data that have arrived
 * - `alarms()`: how often the application was told that it may have missed publications
 * - `closed()`, which resolves with `{ code, reason }`
 *
 * A protocol that differs declares exceptions. Each has a `reason`, and changes what the tests expect:
 * - `readOnly`: the client cannot send, and the protocol takes no frame for a command
 * - `changesData`: `toClient(data)` and `toServer(data)` return what arrives
 * - `tokenInUrl`: `authenticate` gets the request as the client sent it, without a bearer header
 * - `refusalCode`: a wrong token gets `code`
 * - `closeCode`: the application's 4001 arrives as `code`
 * - `noPositions`: a client that returns begins with the next publication, and is told nothing
 * - `noReceipt`: the client is not told when it is subscribed, so the server must wait for that
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { FlotillaError } from "../../mod.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { failureOf, LogNodes, numbers } from "../support/log_nodes.ts";
import { firstSeed } from "../support/measure.ts";
import { until } from "../support/until.ts";

const BYTES = Uint8Array.of(0, 10, 32, 255);
const KEPT = 10;
const EXCEPTIONS = [
  "readOnly",
  "changesData",
  "tokenInUrl",
  "refusalCode",
  "closeCode",
  "noPositions",
  "noReceipt",
];

const unchanged = (data) => data;
/** These texts are no JSON, which some protocols would parse. */
const texts = (from, to) => numbers(from, to).map((number) => `#${number}`);

export function protocolSuite(kind, exceptions = {}) {
  for (const [name, { reason }] of Object.entries(exceptions)) {
    if (!EXCEPTIONS.includes(name) || !reason) {
      throw new Error(`the exception ${name} must have a reason, and be one of ${EXCEPTIONS.join(", ")}`);
    }
  }
  const { protocol, decode = protocol.decode, start = LogNodes.start } = kind;
  const { readOnly, changesData, tokenInUrl, refusalCode, closeCode, noPositions, noReceipt } = exceptions;
  const { toClient = unchanged, toServer = unchanged } = changesData ?? {};
  const heard = [], requests = [];
  /** Clients begin on node a, and `other` is node b. */
  let site, other, visits = 0;

  beforeAll(async () => {
    site = await start(2, { channels: { "kept:*": { history: { entries: KEPT } } } }, {
      ...kind.serveOptions,
      authenticate({ url, headers }) {
        const token = new URL(url).searchParams.get("token");
        requests.push([token, headers.get("authorization")]);
        return token === "wrong" ? null : { connectionId: token, userId: token };
      },
      authorize: () => true,
      onMessage: (_id, data) => void heard.push(data),
    });
    other = site.clusters[1];
  });
  afterAll(() => site?.[Symbol.asyncDispose]());

  /** Connects a new user to a new channel. `id` names both the user and the connection. */
  async function visit(prefix = "room") {
    heard.length = requests.length = 0;
    const id = `ann${++visits}`, channel = other.channel(`${prefix}:${visits}`);
    const ann = await kind.open(site, { token: id, channel: channel.name });
    const subscribed = () => noReceipt && channel.add(id);
    await subscribed();
    const publish = async (all) => {
      for (const data of all) await channel.publish(data);
    };
    const has = (count) => until(`${count} publications`, () => ann.publications().length >= count);
    return {
      ann,
      id,
      channel,
      publish,
      has,
      /** Publishes `missed` while the client is away. The client then returns to `node`. */
      async miss(missed, node) {
        await ann.leave();
        await until(
          "the connection to end",
          () => site.clusters.every((each) => !each.getConnectionNodeId(id)),
        );
        await publish(missed);
        await ann.comeBack(node);
        await subscribed();
      },
      /** Expects exactly `earlier`. One more publication shows that nothing else was on its way. */
      async expectOnly(earlier, last) {
        await has(earlier.length);
        await channel.publish(last);
        await has(earlier.length + 1);
        expect(ann.publications()).toEqual([...earlier, last].map(toClient));
        return [...earlier, last];
      },
      [Symbol.asyncDispose]: async () => void await ann.close(),
    };
  }

  test("text and bytes travel in order, and change only as the protocol declares", async () => {
    await using it = await visit();
    const all = ["grüß dich", BYTES, "", "two\r\nlines", "x".repeat(300_000)], sent = readOnly ? [] : all;
    for (const data of sent) it.ann.send(data);
    for (const data of all) await other.routeMessage(it.id, data);
    await until(
      "all have arrived",
      () => heard.length >= sent.length && it.ann.messages().length >= all.length,
    );
    expect([heard, it.ann.messages()]).toEqual([sent.map(toServer), all.map(toClient)]);
  });

  test.each(["room", "kept"])(
    "the publications in the channel '%s' arrive once and in order",
    async (prefix) => {
      await using it = await visit(prefix);
      await it.channel.publish("not for her", { except: it.id });
      await it.publish(["one", BYTES]);
      await it.has(2);
      await it.channel.publish("passing", { ephemeral: true });
      await it.has(3);
      expect(it.ann.publications()).toEqual(["one", BYTES, "passing"].map(toClient));
    },
  );

  test.each([
    ["after some publications", 2, KEPT - 1],
    ["before the first publication", 0, 3],
    ["for exactly as many publications as are kept", 2, KEPT],
    ["while nothing was published", 2, 0],
    ["while the history was empty", 0, 0],
  ])("a client that was away %s gets what it has missed once, without an alarm", async (_, before, count) => {
    await using it = await visit("kept");
    const seen = texts(0, before), missed = texts(before, before + count);
    await it.publish(seen);
    await it.has(before);
    await it.miss(missed, site.nodes[1]);
    await it.expectOnly([...seen, ...noPositions ? [] : missed], "new");
    expect(it.ann.alarms()).toBe(0);
  });

  test.each([
    ["by one publication", 2, KEPT + 1],
    ["far", 2, 3 * KEPT],
    ["since it was empty", 0, 3 * KEPT],
  ])(
    "a client whose history has moved on %s is told once, and gets all that is kept",
    async (_, before, count) => {
      await using it = await visit("kept");
      const seen = texts(0, before), missed = texts(before, before + count), alarms = noPositions ? 0 : 1;
      await it.publish(seen);
      await it.has(before);
      await it.miss(missed, site.nodes[1]);
      const all = await it.expectOnly([...seen, ...noPositions ? [] : missed.slice(-KEPT)], "new");
      expect(it.ann.alarms()).toBe(alarms);
      // The next return must not report the same gap again.
      await it.miss([], site.nodes[0]);
      await it.expectOnly(all, "newer");
      expect(it.ann.alarms()).toBe(alarms);
    },
  );

  test("broadcasts and messages to the user arrive", async () => {
    await using it = await visit();
    await other.broadcast("to all");
    await other.user(it.id).publish("to her");
    await until("both have arrived", () => it.ann.messages().length === 2);
    expect(it.ann.messages()).toEqual(["to all", "to her"].map(toClient));
  });

  test("authenticate sees the token, and a client with a wrong one learns that it is refused", async () => {
    await using it = await visit();
    const refusal = await failureOf(kind.open(site, { token: "wrong", channel: "room" }));
    expect(refusal?.cause.code).toBe(refusalCode?.code ?? 4001);
    expect(requests).toEqual([it.id, "wrong"].map((token) => [token, tokenInUrl ? null : `Bearer ${token}`]));
  });

  test("a request and a framed stream are refused exactly if the protocol lacks them", async () => {
    await using it = await visit();
    const asked = await failureOf(other.request(it.id, "there?"));
    const { outcome } = await other.deliverStream(it.id, new Blob(["abc"]).stream(), {
      delivery: "framed",
    });
    expect([asked?.code === "unauthorized", outcome === "unauthorized"]).toEqual([
      !protocol.requests,
      !protocol.hasStreams,
    ]);
  });

  test("the client learns the code with which the application closes it", async () => {
    await using it = await visit();
    await other.user(it.id).close(4001, "goodbye");
    expect(await it.ann.closed()).toMatchObject({ code: closeCode?.code ?? 4001, reason: "goodbye" });
  });

  test("any bytes are a command, or else malformed", () => {
    const random = seededRandom(firstSeed(1)), outcomes = new Set();
    for (let round = 0; round < 20_000; round++) {
      const frame = new Uint8Array(random.bytes(round % 60)).map((byte) => byte % 40);
      if (round % 2 === 0 && frame.length > 0) frame[0] = 32;
      try {
        outcomes.add(typeof decode(frame) === "object" ? "command" : "nothing");
      } catch (thrown) {
        if (!(thrown instanceof FlotillaError)) throw thrown;
        outcomes.add(thrown.code);
      }
    }
    const allowed = readOnly ? ["malformed"] : ["command", "malformed"];
    expect([...outcomes].filter((outcome) => !allowed.includes(outcome))).toEqual([]);
  });
}
