/**
 * Simulates nodes that run Raft, in one process and in virtual time, optionally with disks that survive
 * restarts.
 */
import { FlotillaError } from "../../src/lib/errors.ts";
import type { Logger } from "../../src/lib/logger.ts";
import { type Random, seededRandom } from "../../src/lib/random.ts";
import { REAUTHORIZE } from "../../src/peers/link/capabilities.ts";
import { ClusterLinks } from "../../src/peers/link/links.ts";
import type { ReplicatedMap } from "../../src/raft/contract.ts";
import type { Expectation } from "../../src/raft/peers/identity.ts";
import type { RaftNodeOptions } from "../../src/raft/options.ts";
import type { RaftPart } from "../../src/raft/contract.ts";
import { RaftNode, type RaftNodeContext } from "../../src/raft/raft_node.ts";
import { type RecordKeeper, RecordTable } from "../../src/raft/witness/record_table.ts";
import {
  type Keeper,
  MemoryRaftStorage,
  MirroredStorage,
  type RaftStorage,
} from "../../src/raft/storage/storage.ts";
import { drawRaftId, memberWith } from "../../src/raft/storage/stored_member.ts";
import { WitnessNode } from "../../src/raft/witness/witness_node.ts";
import type { ClusterTransport } from "../../src/peers/transport.ts";
import { SimBase } from "./sim_base.ts";
import type { SimView } from "./sim_clock.ts";
import type { SimRedis } from "./sim_redis.ts";

/** A fake disk. All its operations fail while `broken` is true. */
class SimKeeper implements Keeper, RecordKeeper {
  broken = false;
  write(): void {
    this.#work();
  }
  replace(): void {
    this.#work();
  }
  compact(): void {
    this.#work();
  }
  put(): void {
    this.#work();
  }
  drop(): void {
    this.#work();
  }
  close(): void {}

  /** Simulates opening the storage. Throws if the disk is broken. */
  open(): void {
    this.#work();
  }

  #work(): void {
    if (this.broken) throw new FlotillaError("storage-failed", "the disk is broken");
  }
}

export interface SimRaftOptions extends Partial<RaftNodeOptions> {
  /** The nodeIds in the node's list of peers. Default: none. */
  readonly nodes?: readonly string[];
  /** The nodeId of the witness. To make this node the witness, pass its own nodeId. */
  readonly witness?: string;
  /** Whether the node's storage survives a restart. */
  readonly disk?: boolean;
  /** The simulated Redis that stores the state of a shared Raft witness. */
  readonly redis?: SimRedis;
  /** The capabilities of the node, to act as another release. Default: those of this release. */
  readonly capabilities?: readonly string[];
  /** See `RaftNodeContext.isDiscovering`. */
  readonly isDiscovering?: () => boolean;
}

type Common = Omit<RaftNodeContext, "openStorage" | "options">;

/** A simulated node, which can be stopped and started again. */
export class SimRaftNode {
  readonly nodeId: string;
  readonly #sim: SimRaft;
  options: SimRaftOptions;
  #run:
    | { readonly raft: RaftPart; readonly links: ClusterLinks; readonly transport: ClusterTransport }
    | undefined;
  #clock: SimView | undefined;
  #storage: RaftStorage | undefined;
  #records: RecordTable | undefined;
  readonly keeper: SimKeeper = new SimKeeper();
  /** The warnings and errors that the node has logged in all its runs. */
  readonly complaints: string[] = [];
  /** The `info` messages that the node has logged, including those from before a restart. */
  readonly notices: string[] = [];

  constructor(sim: SimRaft, nodeId: string, options: SimRaftOptions) {
    this.#sim = sim;
    this.nodeId = nodeId;
    this.options = options;
  }

  get raft(): RaftPart {
    if (this.#run === undefined) throw new FlotillaError("not-running", `node ${this.nodeId} is not running`);
    return this.#run.raft;
  }

  get map(): ReplicatedMap {
    return this.raft.map;
  }

  get links(): ClusterLinks {
    if (this.#run === undefined) throw new FlotillaError("not-running", `node ${this.nodeId} is not running`);
    return this.#run.links;
  }

  get clock(): SimView {
    if (this.#clock === undefined) {
      throw new FlotillaError("not-running", `node ${this.nodeId} was never started`);
    }
    return this.#clock;
  }

  /** The id of the cluster that the node's storage belongs to. */
  get clusterId(): string | undefined {
    return this.#storage?.clusterId;
  }

  get raftId(): number {
    return this.#storage?.raftId ?? 0;
  }

  get hasDisk(): boolean {
    return this.#storage !== undefined;
  }

  get isWitness(): boolean {
    return this.options.witness === this.nodeId;
  }

  get runs(): boolean {
    return this.#run !== undefined;
  }

  async start(): Promise<void> {
    const { hub, clock: world } = this.#sim;
    const clock = this.#clock = world.view();
    const random = seededRandom(this.#sim.nextSeed());
    const logger = this.#logger();
    const transport = hub.transport(this.nodeId, clock);
    // Encryption is off: it would take most of the processor time, and Raft does not depend on it.
    const links = new ClusterLinks(transport, {
      clusterName: "test",
      secret: "only the nodes know",
      seal: "never",
    }, {
      nodeId: this.nodeId,
      clock,
      random,
      logger,
    });
    const { nodes = [], disk = false, redis, witness, isDiscovering, capabilities, ...options } =
      this.options;
    if (capabilities !== undefined) links.greeting.capabilities.clear();
    for (const capability of [REAUTHORIZE, ...capabilities ?? []]) {
      links.greeting.capabilities.add(capability);
    }
    const listed = [this.nodeId, ...nodes].filter((nodeId) => nodeId !== witness).sort();
    const common = {
      links,
      clock,
      random,
      logger,
      expected: (): Expectation =>
        options.bootstrapExpect === undefined
          ? { kind: "list", nodeIds: listed, unresolved: [] }
          : { kind: "count", count: options.bootstrapExpect },
      isDiscovering,
      witness: redis === undefined ? witness : () => redis.records(this.nodeId),
    };
    const raft = witness === this.nodeId
      ? new WitnessNode({ links, clock, logger, openTable: () => this.#recordTable(disk) })
      : this.#newMember(disk, options, common);
    this.#run = { raft, links, transport };
    await this.#sim.settle(raft.start());
    await this.#sim.settle(links.start());
  }

  #recordTable(disk: boolean): RecordTable {
    this.keeper.open();
    return disk ? this.#records ??= new RecordTable(new Map(), this.keeper) : new RecordTable();
  }

  #newMember(disk: boolean, options: Partial<RaftNodeOptions>, common: Common): RaftNode {
    const storage = this.#raftStorage(disk, common.random);
    const openStorage = (): RaftStorage => {
      this.keeper.open();
      return unclosable(storage);
    };
    return new RaftNode({ ...common, options, openStorage });
  }

  #raftStorage(disk: boolean, random: Random): RaftStorage {
    if (!disk) this.#storage = new MemoryRaftStorage(random);
    else {this.#storage ??= new MirroredStorage(
        memberWith(drawRaftId(random), undefined, undefined),
        random,
        this.keeper,
      );}
    return this.#storage;
  }

  /** Simulates a killed process. The disk keeps its contents. */
  async kill(): Promise<void> {
    const run = this.#run;
    this.#run = undefined;
    this.#clock?.pause();
    await run?.transport.stop();
  }

  /** Stops the node gracefully. With `leave` it first leaves the Raft cluster. */
  async stop(leave = false): Promise<void> {
    const run = this.#run;
    if (run === undefined) return;
    if (leave) await this.#sim.settle(run.raft.leave());
    this.#run = undefined;
    await this.#sim.settle(run.links.stop());
    run.raft.stop();
  }

  /** Erases the disk. The node must not be running. */
  wipe(): void {
    this.#storage = this.#records = undefined;
  }

  /** Removes the disk and returns it, to give it to another node. The node must not be running. */
  takeDisk(): RaftStorage {
    const storage = this.#storage;
    if (storage === undefined) throw new FlotillaError("not-found", `${this.nodeId} has no disk`);
    this.#storage = undefined;
    return storage;
  }

  giveDisk(storage: RaftStorage): void {
    this.#storage = storage;
  }

  #logger(): Logger {
    const complain: Logger["warn"] = (message, fields) =>
      void this.complaints.push(`${message} ${JSON.stringify(fields ?? {})}`);
    return {
      debug() {},
      info: (message) => void this.notices.push(message),
      warn: complain,
      error: complain,
    };
  }
}

export class SimRaft extends SimBase {
  readonly nodes: SimRaftNode[] = [];
  async node(nodeId: string, options: SimRaftOptions = {}): Promise<SimRaftNode> {
    const node = new SimRaftNode(this, nodeId, options);
    this.nodes.push(node);
    await node.start();
    return node;
  }

  /** Starts the nodes, each configured with all the others as its peers. */
  async listed(nodeIds: readonly string[], options: SimRaftOptions = {}): Promise<SimRaftNode[]> {
    const nodes: SimRaftNode[] = [];
    for (const nodeId of nodeIds) {
      nodes.push(await this.node(nodeId, { ...options, nodes: nodeIds.filter((other) => other !== nodeId) }));
    }
    return nodes;
  }

  /**
   * Advances the time until all running nodes except witnesses agree on an active leader, and returns that
   * leader.
   */
  async led(nodes: readonly SimRaftNode[] = this.nodes, limitMs = 30_000): Promise<SimRaftNode> {
    await this.clock.runUntil(() => leaderOf(nodes) !== undefined, limitMs);
    return leaderOf(nodes) as SimRaftNode;
  }

  async stop(): Promise<void> {
    for (const node of this.nodes) await node.stop();
    // Ends the last turn.
    await this.clock.advance(0);
  }
}

function leaderOf(nodes: readonly SimRaftNode[]): SimRaftNode | undefined {
  const running = nodes.filter(({ runs, isWitness }) => runs && !isWitness);
  const [first] = running;
  const leaderId = first?.raft.leaderId ?? null;
  if (leaderId === null || !running.every(({ raft }) => raft.leaderId === leaderId)) return undefined;
  return running.find(({ nodeId, raft }) => nodeId === leaderId && raft.isLeader);
}

/** Wraps a storage so that `close()` has no effect. The node's next run can then use the same storage. */
function unclosable(storage: RaftStorage): RaftStorage {
  return new Proxy(storage, {
    get: (target, name) => {
      if (name === "close") return () => {};
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
