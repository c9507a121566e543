/** Replaces the nodes of the last release one by one with today's, while SDKs of both releases chat in a history. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { FlotillaClient } from "../../../src/client/mod.ts";
import { emptyFolder, removeFolders } from "../../raft/storage/folders.ts";
import { type Child, startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { report } from "../../support/measure.ts";
import { startRedis } from "../../support/redis.ts";
import { LAST_RELEASE, releaseFolder } from "../../support/release.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

const CHANNELS = { "kept:*": { history: { entries: 1_000_000 } } };
/** The clients chat in `ROOM`. Only the old release writes to `ARCHIVE`. */
const ROOM = "kept:room", ARCHIVE = "kept:archive";
/** Short texts, long texts and bytes. */
const ARCHIVED = Array.from(
  { length: 300 },
  (_, at) => at % 3 === 0 ? new Uint8Array(at + 1).fill(at) : `é${at} `.repeat(at % 50 === 1 ? 10_000 : 1),
);
const WAIT_MS = 60_000;

interface Entry {
  readonly data: string | Uint8Array;
  readonly offset: string | undefined;
}

let released: string;
beforeAll(() => void (released = releaseFolder(LAST_RELEASE)), WAIT_MS);
afterAll(removeFolders);

/** Connects with the SDK in the folder `release`. */
async function connectAs(release: string, id: string, urls: readonly string[]): Promise<FlotillaClient> {
  const { connect } = await import(`${release}/src/client/mod.ts`);
  return await connect(urls.map((url) => `${url}/ws?id=${id}`));
}

async function historyOf(client: FlotillaClient, name: string): Promise<Entry[]> {
  const channel = client.channel(name), all: Entry[] = [];
  let page = await channel.history({ last: 200 });
  for (; page[0] !== undefined; page = await channel.history({ last: 200, before: page[0].offset })) {
    // The SDK of the last release has no `position`.
    all.unshift(...page.map(({ position: _, ...entry }) => entry));
  }
  return all;
}

/** A client that publishes numbered texts in `ROOM`, one after the other, and records what it gets. */
class Chatter implements Disposable {
  readonly id: string;
  readonly got: Entry[] = [];
  readonly acknowledged: Entry[] = [];
  readonly faults: string[] = [];
  readonly #client: FlotillaClient;
  #talking: Promise<void> | undefined;
  #talks = true;

  constructor(id: string, client: FlotillaClient) {
    this.id = id;
    this.#client = client;
  }

  async join(after: string): Promise<void> {
    const room = this.#client.channel(ROOM);
    room.on("message", (data, { offset }) => void this.got.push({ data, offset }));
    room.on("subscribed", ({ recovered }) => recovered || this.faults.push(`${this.id} was told of a gap`));
    this.#client.on("close", ({ code }) => this.faults.push(`${this.id} has ended with ${code}`));
    await room.subscribe({ after });
    this.#talking = this.#talk();
  }

  async #talk(): Promise<void> {
    for (let number = 0; this.#talks; number++, await sleep(50)) {
      const data = `${this.id} ${number}`;
      await this.#client.channel(ROOM).publish(data).then(
        ({ offset }) => this.acknowledged.push({ data, offset }),
        ({ code, message }) => this.faults.push(`${data} was refused with ${code}: ${message}`),
      );
    }
  }

  async hush(): Promise<void> {
    this.#talks = false;
    await this.#talking;
  }

  [Symbol.dispose](): void {
    this.#talks = false;
    this.#client.close();
  }
}

/** Waits until each chatter has published ten more texts, and all have got them. */
async function chatOn(chatters: readonly Chatter[]): Promise<void> {
  const wanted = chatters.map(({ acknowledged }) => acknowledged.length + 10);
  const texts = (): unknown[] => chatters.map(({ acknowledged }, at) => acknowledged[wanted[at] ?? 0]?.data);
  const hasAll = ({ got }: Chatter): boolean =>
    texts().every((text) => got.some(({ data }) => data === text));
  await until("all clients to get new publications of all", () => {
    expect(chatters.flatMap(({ faults }) => faults)).toEqual([]);
    return chatters.every(hasAll);
  }, WAIT_MS);
}

/** Checks that `history` has exactly what was acknowledged, in order, and that each chatter has got just that. */
function expectAgreement(chatters: readonly Chatter[], history: readonly Entry[]): void {
  const entries = history.map(({ data, offset }) => ({ data, offset }));
  for (const { id, got, acknowledged, faults } of chatters) {
    expect(faults).toEqual([]);
    expect({ id, got }).toEqual({ id, got: entries });
    // The answer to a repeated publication may lack the offset.
    expect(entries.filter(({ data }) => String(data).startsWith(`${id} `))).toEqual(
      acknowledged.map(({ data, offset }) => ({ data, offset: offset ?? expect.any(String) })),
    );
  }
}

test.each(["the nodes", "Redis"])(
  "histories of the last release in %s stay whole through a rolling upgrade, and reach SDKs of both releases once and in order",
  async (store) => {
    await using stack = new AsyncDisposableStack();
    const dataDir = emptyFolder(), ports = [await freePort(), await freePort(), await freePort()];
    const urls = ports.map((port) => `ws://127.0.0.1:${port}`), sdks = { old: released, new: ROOT };
    const logs = store === "Redis" ? { store: stack.use(await startRedis()).url } : {};
    const nodes: Child[] = [], chatters: Chatter[] = [];
    const start = async (release: string, at: number): Promise<void> => {
      const runtime = RUNTIMES[at] ?? "node";
      const options = { nodeId: runtime, port: ports[at], dataDir, nodes: urls, logs, channels: CHANNELS };
      const env = { RELEASE: release, OPTIONS: JSON.stringify(options) };
      const command = commandFor(runtime, `${ROOT}/test/processes/upgrade/node.ts`);
      await (nodes[at] = stack.use(startChild(...command, { env }))).waitFor(/^ready$/m, WAIT_MS);
    };
    const stop = async (node: Child): Promise<void> => {
      node.signal("SIGTERM");
      expect((await node.ended(WAIT_MS)).code).toBe(0);
    };
    let readers = 0;
    /** Checks the history of `name` at each node, with each SDK. */
    const expectStored = async (name: string, expected: readonly Entry[]): Promise<void> => {
      for (const url of urls) {
        for (const release of Object.values(sdks)) {
          await using reader = await connectAs(release, `reader-${++readers}`, [url]);
          expect(await historyOf(reader, name)).toMatchObject(expected);
        }
      }
    };

    await Promise.all(urls.map((_, at) => start(released, at)));
    const writer = stack.use(await connectAs(released, "writer", urls));
    for (const data of ARCHIVED) await writer.channel(ARCHIVE).publish(data);
    const archive = await historyOf(writer, ARCHIVE);
    expect(archive.map(({ data }) => data)).toEqual(ARCHIVED);
    const { offset: first = "" } = await writer.channel(ROOM).publish("first");
    writer.close();

    /** Gives a node a client of each release, which first catches up on the whole room. */
    const addChatters = async (at: number): Promise<void> => {
      for (const [age, release] of Object.entries(sdks)) {
        const id = `${age}-${chatters.length}`;
        const chatter = stack.use(new Chatter(id, await connectAs(release, id, urls.slice(at, at + 1))));
        chatters.push(chatter);
        await chatter.join(first);
      }
    };
    for (const at of urls.keys()) await addChatters(at);
    await chatOn(chatters);
    for (const [at, node] of nodes.entries()) {
      await stop(node);
      await chatOn(chatters);
      await start(ROOT, at);
      await addChatters(at);
      await chatOn(chatters);
      await expectStored(ARCHIVE, archive);
    }
    await chatOn(chatters);
    await Promise.all(chatters.map((chatter) => chatter.hush()));

    const last = stack.use(await connectAs(ROOT, "last", urls));
    await last.channel(ROOM).publish("last");
    await until("the last message", () => chatters.every(({ got }) => got.at(-1)?.data === "last"), WAIT_MS);
    const room = await historyOf(last, ROOM);
    expect(room[0]).toMatchObject({ data: "first", offset: first });
    expectAgreement(chatters, room.slice(1));

    // After all nodes have stopped, the histories can only come from the store.
    last.close();
    for (const chatter of chatters) chatter[Symbol.dispose]();
    await Promise.all(nodes.map(stop));
    await Promise.all(urls.map((_, at) => start(ROOT, at)));
    await expectStored(ARCHIVE, archive);
    await expectStored(ROOM, room);
    report(`upgrade of histories in ${store}`, { clients: chatters.length, publications: room.length });
  },
  300_000,
);
