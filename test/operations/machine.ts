/** A place where a complete node runs in virtual time, with a real `dataDir` or none. */
import { cpSync, rmSync } from "node:fs";
import { createCluster } from "../../src/create.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { RaftNode } from "../../src/raft/raft_node.ts";
import "../../src/raft/storage/sqlite.ts";

export class Machine {
  /** Undefined while no process runs. */
  run;
  complaints = [];

  /** `world` is a `SimBase` with `options` for all nodes, and `newFolder()`. */
  constructor(world, nodeId, folder) {
    Object.assign(this, { world, nodeId, folder });
  }

  get cluster() {
    return this.run?.cluster;
  }

  async start(options = {}) {
    const { world } = this, clock = world.clock.view(), transport = world.hub.transport("", clock);
    const info = (message, fields) =>
      world.trace?.(`${transport.nodeId}: ${message} ${JSON.stringify(fields)}`);
    const warn = (message, fields) => {
      this.complaints.push(`${message} ${JSON.stringify(fields)}`);
      info(message, fields);
    };
    const cluster = createCluster({
      nodeId: this.nodeId,
      dataDir: this.folder,
      transportType: transport,
      bootstrapExpect: 1,
      clock,
      random: seededRandom(world.nextSeed()),
      logger: { debug() {}, info, warn, error: warn },
      secret: "only the nodes know",
      dev: true,
      seal: "never",
      ...world.options,
      ...options,
    });
    transport.nodeId = cluster.nodeId;
    const run = { cluster, clock, transport, isStopping: false, watches: 0, ended: Promise.withResolvers() };
    countWatches(run);
    await startNotingRaft(run);
    this.run = run;
    return this;
  }

  /** SIGTERM. The caller must let the time pass. */
  async stop() {
    const { run } = this;
    run.isStopping = true;
    await run.cluster.shutdown();
    this.run = undefined;
    run.ended.resolve();
  }

  /** SIGKILL. The folder keeps what it has at this moment. */
  async kill() {
    const { run } = this;
    if (run === undefined) return;
    this.run = undefined;
    run.isStopping = true;
    run.clock.pause();
    const image = this.folder && this.copy();
    await run.transport.stop();
    run.raft.stop();
    run.ended.resolve();
    if (image !== undefined) this.putBack(image);
  }

  copy() {
    const copy = this.world.newFolder();
    cpSync(this.folder, copy, { recursive: true });
    return copy;
  }

  putBack(copy) {
    this.wipe();
    cpSync(copy, this.folder, { recursive: true });
  }

  wipe() {
    if (this.folder !== undefined) rmSync(this.folder, { recursive: true, force: true });
  }
}

function countWatches(run) {
  const { store } = run.cluster.node.logs, watch = store.watch.bind(store);
  store.watch = (...parameters) => {
    const unwatch = watch(...parameters);
    if (parameters[0].startsWith("/consumers")) return unwatch;
    run.watches++;
    return () => (run.watches--, unwatch());
  };
}

/** Only its Raft can release the files of a killed node. */
function startNotingRaft(run) {
  const { start } = RaftNode.prototype;
  RaftNode.prototype.start = function () {
    run.raft = this;
    return start.call(this);
  };
  try {
    return run.cluster.start();
  } finally {
    RaftNode.prototype.start = start;
  }
}
