/**
 * A witness process runs this class instead of `RaftNode`. A two-node cluster has a virtual third voter,
 * which the two nodes operate (shared_witness.ts). The witness process only stores that voter's state.
 */
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import { Emitter } from "../../lib/events.ts";
import type { Logger } from "../../lib/logger.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import { CONTROL, type Lane, type Links, type LinkService, type Session } from "../../peers/link/contract.ts";
import { RAFT_PORT } from "../../peers/link/ports.ts";
import {
  NO_KNOWLEDGE,
  type NodeKnowledge,
  type RaftEvents,
  type RaftPart,
  type RaftView,
  type Recovered,
  type ReplicatedMap,
} from "../contract.ts";
import { decodeFrame, encodeFrame, type RaftFrame } from "../peers/frames.ts";
import type { Identity } from "../peers/identity.ts";
import { DISK_WARNING, Reopening } from "../storage/reopening.ts";
import type { RecordTable } from "./record_table.ts";

const REASON = "this node is a witness: it votes for two other nodes and does not know the leader";

export interface WitnessNodeContext {
  readonly links: Pick<Links, "nodeId" | "greeting" | "register">;
  readonly clock: Clock;
  readonly logger: Logger;
  /**
   * Opens the table of witness records. `hasFailed` is false when the node starts, and true when the node
   * reopens the table after a disk error.
   */
  readonly openTable: (hasFailed: boolean) => RecordTable | Promise<RecordTable>;
}

export class WitnessNode implements LinkService, RaftPart {
  readonly nodeId: string;
  readonly events: Emitter<RaftEvents>;
  readonly isLeader = false;
  /** Always null: a witness process only stores records and does not track the leader. */
  readonly leaderId = null;
  readonly term = 0;
  knowledge: NodeKnowledge = NO_KNOWLEDGE;
  readonly #context: WitnessNodeContext;
  #table: RecordTable | undefined;
  readonly #reopening: Reopening<RecordTable>;
  /**
   * The sessions of peers that mistake this witness for an ordinary node. Used to log that mistake only once
   * per session.
   */
  readonly #mistaken = new WeakSet<Session>();
  #stopped = false;

  /** Registers this node with the links. */
  constructor(context: WitnessNodeContext) {
    const { links, clock, logger } = context;
    this.#context = context;
    this.nodeId = links.nodeId;
    this.events = new Emitter(logger);
    this.#reopening = new Reopening({
      clock,
      logger,
      events: this.events,
      open: () => context.openTable(true),
      use: (table) => void (this.#table = table),
    });
    links.register(RAFT_PORT, this);
  }

  /**
   * Opens the table of witness records. Must be called before the links start. Rejects if `openTable`
   * rejects.
   */
  async start(): Promise<void> {
    const table = await this.#context.openTable(false);
    if (this.#stopped) table.close();
    else this.#table = table;
  }

  stop(): void {
    this.#stopped = true;
    this.#reopening.stop();
    this.#table?.close();
    this.#table = undefined;
  }

  async leave(): Promise<void> {}

  get map(): ReplicatedMap {
    throw this.#unsupported("state");
  }

  get warning(): Warning | undefined {
    return this.#reopening.fault === null ? undefined : asWarning(DISK_WARNING);
  }

  view(): RaftView {
    const { fault: storageFault } = this.#reopening;
    return {
      role: "witness",
      leaderId: null,
      term: null,
      commitIndex: null,
      status: "off",
      reason: storageFault ?? REASON,
      storageFault,
      members: [],
    };
  }

  async transferLeadership(): Promise<void> {
    throw this.#unsupported("transferLeadership");
  }

  async removeNode(): Promise<void> {
    throw this.#unsupported("removeNode");
  }

  async recover(): Promise<Recovered> {
    throw this.#unsupported("recover");
  }

  /** Handles a frame from a node. Throws `malformed` if it is invalid. */
  frame(session: Session, _lane: Lane, payload: Uint8Array<ArrayBuffer>): void {
    const frame = decodeFrame(payload);
    if (frame.kind === "identity") this.#met(session, frame.identity);
    if (frame.kind !== "record-request" || this.#table === undefined) return;
    try {
      const content = answerOf(this.#table, frame);
      session.send(CONTROL, RAFT_PORT, encodeFrame({ kind: "record", id: frame.id, content }));
    } catch (thrown) {
      // The change may or may not be on disk. Closes the table, because its copy in memory may now differ
      // from the disk.
      this.#table.close();
      this.#table = undefined;
      const reason = `its storage failed: ${reasonOf(thrown)}`;
      this.#context.logger.error("this witness has stopped voting", { reason });
      this.#reopening.start(reason);
    }
  }

  /**
   * Logs an error if a peer lists this witness as an ordinary node. That peer would wait forever for the
   * witness to become a member.
   */
  #met(session: Session, { expects }: Identity): void {
    if (expects.kind !== "list" || !expects.nodeIds.includes(this.nodeId)) return;
    if (this.#mistaken.has(session)) return;
    this.#mistaken.add(session);
    const { nodeId: peer } = session;
    this.#context.logger.error("a peer is configured to treat this witness as an ordinary node", {
      peer,
      reason: `start ${peer} with the option witness: ${JSON.stringify(this.nodeId)}`,
    });
  }

  #unsupported(what: string): FlotillaError {
    return new FlotillaError(
      "unsupported",
      `cannot use ${what} of node ${shown(this.nodeId)}: it is a witness, not a member of the cluster`,
    );
  }
}

function answerOf(table: RecordTable, request: RaftFrame & { kind: "record-request" }): string | null {
  const { action, clusterId, raftId, expected, next } = request;
  const name = `${clusterId} ${raftId}`;
  switch (action) {
    case "create":
      return table.create(name, next) ? next : null;
    case "swap":
      return table.swap(name, expected, next) ?? null;
    case "remove":
      table.remove(name);
      return null;
  }
}
