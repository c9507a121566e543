/** Nodes of one cluster in this process, on a real Redis. */
import { createCluster } from "../../../../mod.ts";
import { until } from "../../../support/until.ts";

export const SECRET = "0123456789abcdef0123456789abcdef";
export const WAIT_MS = 20_000;
/** The leader's lease lasts as long as `peerTimeoutMs`. */
export const QUICK = { pingIntervalMs: 300, peerTimeoutMs: 1_500 };
export const textOf = (stored) => stored?.value && new TextDecoder().decode(stored.value);
export const failureOf = (call) => call.then(() => "none", ({ code, message }) => `${code}: ${message}`);

export class Site {
  nodes = [];
  /** The warnings and errors of all nodes. */
  log = [];
  options;

  constructor(engine, options = {}) {
    const note = (message, fields) => this.log.push(`${message} ${JSON.stringify(fields)}`);
    this.options = {
      engine,
      secret: SECRET,
      clusterName: crypto.randomUUID(),
      channels: { "room:*": { history: { entries: 100 } } },
      logger: { debug() {}, info() {}, warn: note, error: note },
      ...options,
    };
  }

  async start(options) {
    const node = createCluster({ allowInMemory: true, ...this.options, ...options });
    this.nodes.push(node);
    await node.start();
    return node;
  }

  /** Starts nodes, and waits until they are ready and agree on a leader. Returns the leader first. */
  async ready(count, options) {
    const nodes = await Promise.all(Array.from({ length: count }, () => this.start(options)));
    const isReady = ({ ready, leaderId }) => ready && leaderId !== null && leaderId === nodes[0].leaderId;
    await until("ready nodes with a leader", () => nodes.every(isReady), WAIT_MS);
    return nodes.sort((one, other) => other.isLeader - one.isLeader);
  }

  async [Symbol.asyncDispose]() {
    await Promise.all(this.nodes.map((node) => node.shutdown({ force: true })));
  }
}
