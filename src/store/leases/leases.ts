/**
 * Tells other parts of a node which _sessions_ of nodes are alive: those with a heartbeat in the lease table. A session
 * that has left the lease table never returns. Its node may go on under a new one.
 */
import type { Context } from "./context.ts";
import { type Heartbeat, HEARTBEAT_VERSION, Notes } from "./notes.ts";
import { type Member, Roster } from "./roster.ts";

/** How many ended sessions are remembered, so that the lease table is not read again for each. */
const ENDED_MAX = 1_024;

export interface LeasesContext extends Context {
  readonly nodeId: string;
  readonly isGuest: boolean;
  /** After so many ms of silence, a node loses its leases. */
  readonly timeoutMs: number;
  hasJoined(): boolean;
}

/** The part of a node that adds to its heartbeat, and decides when the node leaves the lease table: its consumers. */
export interface Participant extends Pick<Member, "leases" | "changes" | "changed" | "removed"> {
  needsHeartbeat(): boolean;
  details(): Pick<Heartbeat, "holders" | "runs">;
  /** Whether the node gives back all leases. */
  hasLeft(): boolean;
  /** Whether the node takes back its heartbeat, too. */
  isDone(): boolean;
}

const NO_PARTICIPANT: Participant = {
  needsHeartbeat: () => false,
  details: () => ({ holders: [], runs: [] }),
  hasLeft: () => false,
  isDone: () => false,
  leases: () => [],
  changes: () => [],
  changed() {},
  removed() {},
};

export class Leases {
  participant: Participant = NO_PARTICIPANT;
  readonly roster: Roster;
  readonly isGuest: boolean;
  /** What `join()` has asked for. */
  readonly #wanted: string[] = [];
  readonly #context: LeasesContext;
  readonly #listeners: (() => void)[] = [];
  readonly #ended = new Set<string>();
  #nextLook: PromiseWithResolvers<void> | undefined;
  #hasStopped = false;

  constructor(context: LeasesContext) {
    this.#context = context;
    this.isGuest = context.isGuest;
    this.roster = new Roster(context, {
      heartbeat: () => this.#heartbeat(),
      leases: () => this.participant.hasLeft() ? [] : [...this.#wanted, ...this.participant.leases()],
      changes: () => this.participant.changes(),
      hasJoined: context.hasJoined,
      changed: () => {
        if (this.#hasStopped) return;
        this.participant.changed();
        this.#tellListeners();
      },
      removed: () => this.participant.removed(),
    }, context.timeoutMs);
  }

  /** Must be called when the store has started. */
  start(): void {
    this.roster.start();
  }

  stop(): void {
    this.#hasStopped = true;
    this.roster.stop();
    this.#tellListeners();
  }

  /**
   * Gives this node a heartbeat, unless it is a guest, and applies for `lease`. Calls `changed` after each look at the
   * lease table.
   */
  join(lease: string, changed: () => void): void {
    if (!this.isGuest) this.#wanted.push(lease);
    this.#listeners.push(changed);
    this.roster.bell.ring();
  }

  /** This node's session, while no other node can take it for ended. */
  get own(): string | undefined {
    return this.roster.isConfirmed && !this.#hasStopped ? this.roster.id : undefined;
  }

  /** The sessions that were in the lease table at the latest look. */
  get listed(): ReadonlyMap<string, { readonly nodeId: string }> {
    return this.roster.notes.heartbeats;
  }

  holds(lease: string): boolean {
    return !this.#hasStopped && this.roster.holds(lease);
  }

  /** Resolves with the nodeId of a session that has had a heartbeat, or with undefined if the session has ended. */
  async nodeOf(session: string): Promise<string | undefined> {
    if (this.#ended.has(session)) return undefined;
    const known = this.own === undefined ? undefined : this.roster.notes.heartbeats.get(session);
    const heartbeat = known ?? new Notes(await this.#context.views.leaseTable(true)).heartbeats.get(session);
    if (heartbeat !== undefined) return heartbeat.nodeId;
    if (this.#ended.size >= ENDED_MAX) this.#ended.clear();
    this.#ended.add(session);
  }

  /** Resolves after the next look at the lease table, or after a beat. */
  nextLook(): Promise<void> {
    if (this.#nextLook === undefined) {
      const look = this.#nextLook = Promise.withResolvers();
      const timer = this.#context.clock.timer(this.roster.beatMs, () => this.#wake());
      void look.promise.then(() => timer.cancel());
    }
    return this.#nextLook.promise;
  }

  #heartbeat(): Omit<Heartbeat, "beat"> | undefined {
    const stays = this.#wanted.length > 0;
    const isNeeded = stays || this.participant.needsHeartbeat();
    if (!isNeeded || this.participant.isDone()) return undefined;
    const { nodeId } = this.#context;
    return { version: HEARTBEAT_VERSION, nodeId, ...stays && { stays }, ...this.participant.details() };
  }

  #tellListeners(): void {
    for (const listener of this.#listeners) listener();
    this.#wake();
  }

  #wake(): void {
    this.#nextLook?.resolve();
    this.#nextLook = undefined;
  }
}
