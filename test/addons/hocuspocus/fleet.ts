/** Three nodes in processes of their own, one on each runtime, with their store and their application's database. */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as Y from "yjs";
import { Line } from "../../alarms/line.ts";
import { startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { startRedis } from "../../support/redis.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

export const STORES = ["embedded", "engine"];
export const PEER_TIMEOUT_MS = 1_500, HOOK_TIMEOUT_MS = 3_000, APPEND_BYTES_MAX = 16_384, WAIT_MS = 40_000;
export const TOKEN = "let-me-in", TEMPLATE = "[template:]";
/** The reason with which the application refuses a document while its database fails. */
export const REFUSAL = "the database is down";

/** What the nodes run: the `file`, its `env`, and what `settingsOf(fleet, node)` changes in its settings. */
const EDITING = { file: "test/addons/hocuspocus/fleet_node.ts", env: {}, settingsOf: () => ({}) };

export class Fleet {
  /** Each has its `runtime`, its `port`, and its current process as `child`. With `engine`, a `line` leads to Redis. */
  nodes = [];
  redis;
  /** The processes that have ended without being told to. */
  crashes = [];
  #application;
  #database;
  #folder;
  #children = [];

  /** What it starts ends with `held`. With `engine`, Redis is `roundTripMs` away. */
  static async start(store, held, roundTripMs, application = EDITING) {
    const fleet = new Fleet(), folder = fleet.#folder = mkdtempSync(join(tmpdir(), "documents-"));
    fleet.#application = application;
    held.defer(() => rmSync(folder, { recursive: true, force: true }));
    mkdirSync(fleet.#database = join(folder, "database"));
    if (store === "engine") fleet.redis = held.use(await startRedis(undefined, ["--dir", folder]));
    for (const runtime of RUNTIMES) {
      const line = fleet.redis &&
        held.use(await Line.open(() => Number(new URL(fleet.redis.url).port), roundTripMs));
      fleet.nodes.push({ runtime, line, port: await freePort(), controlPort: await freePort() });
    }
    held.defer(() => Promise.all(fleet.nodes.map((node) => fleet.stop(node, "SIGKILL"))));
    await Promise.all(fleet.nodes.map((node) => fleet.run(node)));
    await fleet.met();
    return fleet;
  }

  /** Starts a process for `node`. With `engine`, that has a new nodeId. */
  async run(node) {
    const { file, env, settingsOf } = this.#application;
    const settings = JSON.stringify({
      ...node.line ? { engine: `redis://127.0.0.1:${node.line.port}` } : {
        nodeId: node.runtime,
        nodes: this.nodes.map(({ port }) => `ws://127.0.0.1:${port}`),
        dataDir: join(this.#folder, node.runtime),
      },
      port: node.port,
      controlPort: node.controlPort,
      peerTimeoutMs: PEER_TIMEOUT_MS,
      pingIntervalMs: PEER_TIMEOUT_MS / 5,
      logs: { appendBytesMax: APPEND_BYTES_MAX },
      hookTimeoutMs: HOOK_TIMEOUT_MS,
      database: this.#database,
      token: TOKEN,
      template: TEMPLATE,
      refusal: REFUSAL,
      ...settingsOf(this, node),
    });
    const child = node.child = startChild(
      ...commandFor(node.runtime, `${ROOT}/${file}`, [settings]),
      { env },
    );
    this.#children.push({ runtime: node.runtime, child });
    child.ended(3_600_000).then(() => node.child === child && this.crashes.push(node.runtime), () => {});
    await child.waitFor(/started/, WAIT_MS);
    node.isRunning = true;
  }

  /** Sends the signal at once, and resolves when the process has ended. */
  async stop(node, signal) {
    const { child } = node;
    node.child = undefined, node.isRunning = false;
    child?.signal(signal);
    await child?.ended(WAIT_MS).finally(child.kill);
  }

  /** Calls one of the `commands` in fleet_node.ts. If that fails, the answer has an `error`. */
  ask({ controlPort }, command, parameters = {}) {
    const url = `http://127.0.0.1:${controlPort}/${command}?${new URLSearchParams(parameters)}`;
    return fetch(url, { signal: AbortSignal.timeout(WAIT_MS) })
      .then((response) => response.json()).catch((error) => ({ error: `${error}` }));
  }

  /** Waits until all nodes are ready, and reach each other. */
  async met() {
    for (const node of this.nodes) {
      await until(`the node on ${node.runtime} to meet the others`, async () => {
        const { isReady, up } = await this.ask(node, "view");
        return isReady && up === this.nodes.length;
      }, WAIT_MS);
    }
  }

  /** `fails`, `hangs` (a call never returns), `stalls` (calls go on when the fault ends), or undefined. */
  setDatabaseFault(fault) {
    const file = join(this.#database, ".fault");
    if (fault === undefined) return rmSync(file);
    writeFileSync(`${file}.new`, fault);
    renameSync(`${file}.new`, file);
  }

  /** Returns the path of a file in the database. */
  pathOf(name) {
    return join(this.#database, name);
  }

  /** Returns the text of a document in the database. Hocuspocus stores none that has only its template. */
  readRow(name) {
    const document = new Y.Doc(), row = join(this.#database, name);
    if (!existsSync(row)) return TEMPLATE;
    Y.applyUpdate(document, readFileSync(row));
    return document.getText("text").toString();
  }

  writeRow(name, text) {
    const document = new Y.Doc();
    document.getText("text").insert(0, text);
    writeFileSync(join(this.#database, name), Y.encodeStateAsUpdate(document));
  }

  /** The last output of each process so far. */
  get output() {
    return this.#children.map(({ runtime, child }) =>
      `--- ${runtime}, pid ${child.pid} ---\n${child.output.slice(-1_500)}`
    ).join("");
  }
}
