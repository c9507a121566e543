/** Complete nodes with the embedded store, in virtual time, with real files if asked. */
import { Buffer } from "node:buffer";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { createNode } from "../../src/create.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { emptyFolder } from "../raft/storage/folders.ts";
import { SimBase } from "./sim_base.ts";

export class SimStores extends SimBase {
  nodes = {};
  folders = {};
  warnings = [];
  options;

  /** Each letter of `ids` is a node. */
  static async start(ids, { disks = false, seed = 1, ...options } = {}) {
    const sim = new SimStores(seed);
    sim.options = {
      bootstrapExpect: ids.length,
      channels: { "*": { history: { entries: 1_000 } } },
      ...options,
    };
    for (const id of ids) {
      if (disks) sim.folders[id] = emptyFolder();
      await sim.run(id);
    }
    await sim.inService();
    return sim;
  }

  async run(nodeId, more = {}) {
    const clock = this.clock.view(), warn = (message) => void this.warnings.push(message);
    const node = this.nodes[nodeId] = createNode(
      {
        nodeId,
        clock,
        transportType: this.hub.transport(nodeId, clock),
        random: seededRandom(this.nextSeed()),
        dev: true,
        seal: "never",
        logger: { debug() {}, info() {}, warn, error: warn },
        dataDir: this.folders[nodeId],
        ...this.options,
        ...more,
      },
      this.index?.of(nodeId, clock),
    );
    await node.start();
    return node;
  }

  async inService() {
    const nodes = Object.values(this.nodes);
    await this.clock.runUntil(() => nodes.every((node) => node.ready && node.leaderId !== null), 60_000);
  }

  async kill(nodeId) {
    await this.settle(this.nodes[nodeId].shutdown({ force: true }));
    delete this.nodes[nodeId];
  }

  async restart(nodeId, more) {
    await this.kill(nodeId);
    await this.run(nodeId, more);
    await this.inService();
  }

  /** Publishes as a client of `userId` does. Resolves with the offsets. */
  async publish(nodeId, name, texts, userId = "bob", mark = undefined) {
    const { handles } = this.nodes[nodeId].node.channels, sender = { connectionId: "c", userId };
    const published = await this.settle(
      Promise.all(texts.map((text) => handles.publish(name, text, {}, sender, mark))),
    );
    return published.map(({ offset }) => offset);
  }

  async kept(nodeId, name) {
    return (await this.settle(this.nodes[nodeId].channel(name).history({ last: 10_000 }))).map(({ data }) =>
      data
    );
  }

  /** The nodes whose files have `text`. */
  holdersOf(text) {
    return Object.keys(this.folders).filter((id) =>
      this.#files(id).some((file) => readFileSync(file).includes(text))
    );
  }

  fileBytes(nodeId) {
    return this.#files(nodeId).reduce((sum, file) => sum + statSync(file).size, 0);
  }

  #files(nodeId) {
    return readdirSync(this.folders[nodeId]).map((name) => join(this.folders[nodeId], name));
  }

  async [Symbol.asyncDispose]() {
    for (const nodeId of Object.keys(this.nodes)) await this.kill(nodeId);
  }
}

export const backupOf = async (cluster, options) =>
  Buffer.concat(await Array.fromAsync(cluster.backup(options)));

/** Yields `bytes` in chunks. Awaits `halfway()` in the middle. */
export async function* chunksOf(bytes, halfway = () => {}) {
  yield bytes.subarray(0, bytes.length >> 1);
  await halfway();
  for (let at = bytes.length >> 1; at < bytes.length; at += 50_000) yield bytes.subarray(at, at + 50_000);
}
