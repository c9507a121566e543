/** One greedy user beside ordinary ones. */
import { describe, expect, test } from "bun:test";
import { createClient, silentLogger } from "../../../mod.ts";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { Site } from "./site.ts";

const NOTE = "x".repeat(100_000);
const ACKNOWLEDGE = { acknowledge: true };

/** Keeps each message. A request with text is kept, too. */
class Board extends Actor {
  onConnect(connection) {
    connection.send(this.onRequest(""));
  }
  onMessage(_connection, note) {
    this.storage.set(`note ${this.storage.keys().length}`, note);
  }
  onRequest(note) {
    if (note !== "") this.onMessage(undefined, note);
    return String(this.storage.keys().length);
  }
}

class SlowBoard extends Board {
  async onMessage(connection, note) {
    await new Promise((resolve) => setTimeout(resolve));
    super.onMessage(connection, note);
    await this.storage.sync();
  }
}

/** Keeps only the latest message. */
class Slate extends Actor {
  onMessage(_connection, text) {
    this.storage.delete("text");
    this.storage.set("text", text);
  }
}

const KINDS = { board: Board, slow: SlowBoard, slate: Slate };

/** Resolves with how many of `count` notes were acknowledged before the first refusal. */
async function pin({ client }, count, note = NOTE) {
  for (let pinned = 0; pinned < count; pinned++) {
    const outcome = await client.send(note, ACKNOWLEDGE).catch(({ code }) => code);
    if (outcome !== "acknowledged") return pinned;
  }
  return count;
}

const warningsOf = async ({ listener }) => (await (await fetch(`${listener.url}/healthz`)).json()).warnings;

describe("userBytesPerHour", () => {
  test.each(["board", "slow"])("ends a client that adds more to a %s, and no other", async (kind) => {
    await using site = await Site.start(2, KINDS, { userBytesPerHour: 550_000 });
    const [a, b] = site.nodes;
    const ann = await site.sdk(a, `${kind}/1?user=ann`);
    await pin(ann, 1, "first");
    const hog = await site.sdk(b, `${kind}/1?user=hog`);
    const pinned = await pin(hog, 100);
    expect(await hog.client.closed).toMatchObject({
      code: 4429,
      reason: expect.stringContaining("userBytesPerHour"),
    });
    expect(await pin(ann, 2)).toBe(2);
    // The handler of an acknowledged message may still be running.
    expect([5, 6]).toContain(pinned);
    await until("all notes", async () => await a.all.get(kind, "1").request("") === String(pinned + 3));
    expect([ann.heard, ann.ends]).toEqual([["0"], []]);
  });

  test("does not count what is overwritten, nor what a server stores", async () => {
    await using site = await Site.start(1, KINDS, { userBytesPerHour: 250_000 });
    const [a] = site.nodes;
    expect(await pin(await site.sdk(a, "slate/1?user=ann"), 20)).toBe(20);
    const ann = await site.sdk(a, "board/1?user=ann");
    for (let count = 0; count < 5; count++) await a.all.get("board", "1").request(NOTE);
    expect(await pin(ann, 1)).toBe(1);
  });
});

describe("when the memory for actors runs out", () => {
  const SMALL = { memoryBytesMax: 2_000_000 };

  test("the user who holds the most is refused, loses nothing, and others start and play", async () => {
    await using site = await Site.start(1, KINDS, SMALL);
    const [a] = site.nodes;
    const counts = [];
    let hog;
    do {
      hog = await site.sdk(a, `board/${counts.length}?user=hog`);
      counts.push(await pin(hog, 4));
    } while (counts.at(-1) === 4);
    expect(await hog.client.closed).toMatchObject({
      code: 4429,
      reason: expect.stringContaining("memoryBytesMax"),
    });
    expect(await pin(await site.sdk(a, "board/ann?user=ann"), 2)).toBe(2);
    const kept = await Promise.all(counts.map((_, at) => a.all.get("board", String(at)).request("")));
    expect([counts, kept]).toEqual([[4, 4, 4, 1], ["4", "4", "4", "1"]]);
    expect(await warningsOf(a)).toContainEqual(expect.stringContaining("the memory for actors is full"));
  });

  test("the clients of a large actor may come back, and go on with small moves", async () => {
    await using site = await Site.start(1, KINDS, SMALL);
    const ann = await site.sdk(site.nodes[0], "board/1?user=ann");
    expect(await pin(ann, 100)).toBe(13);
    await until("her return", () => ann.heard.length === 2);
    expect(ann.ends).toMatchObject([{ code: 1013, reason: expect.stringContaining("memoryBytesMax") }]);
    expect(await pin(ann, 10, "x".repeat(4_000))).toBe(10);
  });

  test("a user cannot fill it by waking her actors all at once", async () => {
    await using site = await Site.start(1, KINDS, { ...SMALL, idleMs: 20 });
    const [a] = site.nodes;
    const names = ["1", "2", "3", "4", "5", "6"];
    for (const name of names) {
      await a.all.get("board", name).request(NOTE.repeat(4));
      await site.asleep();
    }
    const sockets = names.map((name) => site.plain(a, `board/${name}?user=hog`));
    const codes = [];
    for (const { closed } of sockets) void closed.then(([code]) => codes.push(code));
    await until("all answers", () => codes.length + sockets.flatMap(({ heard }) => heard).length === 6);
    expect(codes).toEqual([4429, 4429, 4429]);
    expect(await pin(await site.sdk(a, "board/ann?user=ann"), 1)).toBe(1);
  });

  test("small actors may use its reserve, so that 10,000 fit on a node with 512 MB", async () => {
    await using site = await Site.start(1, KINDS, { memoryBytesMax: 512e6 / 8 / 100 });
    const [a] = site.nodes;
    // A hundredth of the account must do for a hundredth of the actors.
    const names = Array.from({ length: 100 }, (_, at) => String(at));
    await Promise.all(names.map((name) => a.all.get("board", name).request("x".repeat(1_000))));
    expect([a.cluster.node.tally.actors.running, site.complaints.filter((line) => /actor/.test(line))])
      .toEqual([100, []]);
  });
});

test("a nearly full store keeps its last room for small actors", async () => {
  await using site = await Site.start(1, KINDS, { cluster: { logs: { bytesMax: 3_000_000 } } });
  const [a] = site.nodes;
  const hog = await site.sdk(a, "board/1?user=hog");
  const pinned = await pin(hog, 100);
  await until("the close", () => hog.ends.length > 0);
  expect(hog.ends[0]).toMatchObject({ code: 1013, reason: expect.stringContaining("store-full") });
  expect(await pin(await site.sdk(a, "board/ann?user=ann"), 2)).toBe(2);
  expect([pinned, await a.all.get("board", "1").request("")]).toEqual([26, "26"]);
});

test("an actor can be erased in a full store, which makes room", async () => {
  await using site = await Site.start(1, KINDS, { cluster: { logs: { bytesMax: 3_000_000 } } });
  const [a] = site.nodes;
  await pin(await site.sdk(a, "board/1?user=hog"), 10);
  const log = a.cluster.log("filler");
  for (const length of [100_000, 1_000, 10]) {
    let refusal;
    while (refusal === undefined) await log.append("x".repeat(length)).catch((thrown) => refusal = thrown);
    expect(refusal.code).toBe("store-full");
  }
  expect(await a.all.get("board", "1").erase()).toBe(true);
  expect(await a.all.get("board", "1").storage()).toBeUndefined();
  await log.append("x".repeat(100_000));
});

test.each([
  ["name", `board/${"n".repeat(257)}`, "1 to 256 bytes"],
  ["kind", "bo.ard/1", "1 to 64 letters"],
])("an invalid %s ends the SDK's client once, with the reason", async (_, path, rule) => {
  await using site = await Site.start(1, KINDS);
  const [a] = site.nodes;
  const client = createClient(`${a.url}/parties/${path}`, { logger: silentLogger, reconnectDelayMs: 1 });
  const retried = new Promise((resolve) => client.on("reconnecting", resolve));
  const end = await Promise.race([client.closed, retried]);
  client.close();
  expect(end).toMatchObject({ code: 4001, reason: expect.stringContaining(rule) });
  expect((await failureOf(site.sdk(a, path))).message).toContain(rule);
});
