/**
 * Tells other parts of a node which _runs_ of nodes are alive: those with a card on the board. A run that has left the
 * board never returns. Its node may go on under a new one.
 */
import type { Context } from "../consumer/context.ts";
import { Notes } from "./notes.ts";
import type { Roster } from "./roster.ts";

/** How many ended runs are remembered, so that the board is not read again for each. */
const ENDED_MAX = 1_024;

export class Runs {
  readonly isGuest: boolean;
  /** What `join()` has asked for. */
  readonly leases: string[] = [];
  readonly #context: Pick<Context, "views" | "clock">;
  readonly #roster: Roster;
  readonly #listeners: (() => void)[] = [];
  readonly #ended = new Set<string>();
  #nextLook: PromiseWithResolvers<void> | undefined;
  #hasStopped = false;

  constructor(context: Pick<Context, "views" | "clock"> & { readonly isGuest: boolean }, roster: Roster) {
    this.#context = context;
    this.#roster = roster;
    this.isGuest = context.isGuest;
  }

  /** Gives this node a card, unless it is a guest, and applies for `lease`. Calls `changed` after each look at the board. */
  join(lease: string, changed: () => void): void {
    if (!this.isGuest) this.leases.push(lease);
    this.#listeners.push(changed);
    this.#roster.bell.ring();
  }

  /** This node's run, while no other node can take it for ended. */
  get own(): string | undefined {
    return this.#roster.isConfirmed && !this.#hasStopped ? this.#roster.id : undefined;
  }

  /** The runs that were on the board at the latest look. */
  get listed(): ReadonlyMap<string, { readonly nodeId: string }> {
    return this.#roster.notes.cards;
  }

  holds(lease: string): boolean {
    return !this.#hasStopped && this.#roster.holds(lease);
  }

  /** Resolves with the nodeId of a run that has had a card, or with undefined if the run has ended. */
  async nodeOf(run: string): Promise<string | undefined> {
    if (this.#ended.has(run)) return undefined;
    const known = this.own === undefined ? undefined : this.#roster.notes.cards.get(run);
    const card = known ?? new Notes(await this.#context.views.board(true)).cards.get(run);
    if (card !== undefined) return card.nodeId;
    if (this.#ended.size >= ENDED_MAX) this.#ended.clear();
    this.#ended.add(run);
  }

  /** Resolves after the next look at the board, or after a beat. */
  nextLook(): Promise<void> {
    if (this.#nextLook === undefined) {
      const look = this.#nextLook = Promise.withResolvers();
      const timer = this.#context.clock.timer(this.#roster.beatMs, () => this.#wake());
      void look.promise.then(() => timer.cancel());
    }
    return this.#nextLook.promise;
  }

  /** Must be called after each look at the board, and when `own` has ended. */
  changed(hasStopped: boolean = false): void {
    this.#hasStopped ||= hasStopped;
    for (const listener of this.#listeners) listener();
    this.#wake();
  }

  #wake(): void {
    this.#nextLook?.resolve();
    this.#nextLook = undefined;
  }
}
