/**
 * The protocol by which nodes agree to form or re-form a cluster (formation.ts). One node, the coordinator,
 * proposes a plan that lists the members. The cluster exists once every listed member has agreed.
 */
import { hex } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { type Random, randomBelow } from "../../lib/random.ts";
import type { Plan, PlannedMember, RaftFrame } from "../peers/frames.ts";
import type { MemberScene, Scene, Verdict } from "./formation.ts";
import { endOf, objectionTo } from "./formation.ts";

export interface FounderHost {
  readonly nodeId: string;
  readonly clock: Pick<Clock, "wallTime">;
  readonly random: Random;
  readonly logger: Logger;
  scene(): Scene | MemberScene;
  send(nodeId: string, frame: RaftFrame): void;
  /** Creates the cluster, after all members have agreed. Returns false if the write to storage failed. */
  form(plan: Plan): boolean;
}

/**
 * The minimum number of times that a coordinator resends its plan before it withdraws the plan and backs off.
 * The actual number is random and below twice this minimum. Withdrawing breaks the deadlock in which two
 * coordinators each wait for a node that has agreed to the other's plan.
 */
const REMINDERS = 4;
/** So many digits of a cluster's id tell its age. The others are random. */
const AGE_DIGITS = 9;

export class Founder {
  readonly #host: FounderHost;
  /** The plan that this node has proposed as coordinator. */
  #proposed: { readonly plan: Plan; readonly agreed: Set<string>; remindersLeft: number } | undefined;
  /**
   * A countdown that each call of `remind()` decrements. This node proposes no plan until the countdown
   * reaches 0.
   */
  #pause = 0;
  /**
   * The plan to which this node has agreed. The node ignores other coordinators until the cluster exists, the
   * coordinator withdraws the plan, or the connection to the coordinator is lost.
   */
  #agreed: { readonly plan: Plan; readonly coordinator: string } | undefined;

  constructor(host: FounderHost) {
    this.#host = host;
  }

  /** Whether this node's cluster is being re-formed. Meanwhile, this node must not take part in Raft. */
  get frozen(): boolean {
    return (this.#proposed?.plan.from ?? this.#agreed?.plan.from ?? null) !== null;
  }

  /** True unless this node has agreed to another node's plan to form a cluster. */
  get free(): boolean {
    return this.#agreed === undefined;
  }

  /** Whether this node may become a member of `clusterId`. False if it has agreed to form another cluster. */
  mayJoin(clusterId: string): boolean {
    return this.#agreed === undefined || this.agreedTo(clusterId);
  }

  agreedTo(clusterId: string): boolean {
    return this.#agreed?.plan.clusterId === clusterId;
  }

  /**
   * Proposes a plan for a new cluster if the verdict is `form`. Skips the proposal if this node is backing
   * off, has agreed to another node's plan, or has already proposed an identical plan. If the verdict is not
   * `form`, withdraws this node's plan.
   */
  follow(verdict: Verdict): void {
    if (verdict.kind !== "form") return this.#withdraw();
    if (this.#pause > 0 || this.#agreed !== undefined) return;
    const { own } = this.#host.scene();
    const base = own.clusterId === null ? { term: 0, index: 0 } : endOf(own);
    const current = this.#proposed?.plan;
    const same = current !== undefined && current.from === own.clusterId && current.base.term === base.term &&
      current.base.index === base.index && sameMembers(current.members, verdict.members);
    if (same) return;
    this.#withdraw();
    const clusterId = newClusterId(own.clusterId, this.#host);
    const plan = { clusterId, from: own.clusterId, base, members: verdict.members };
    const remindersLeft = REMINDERS + randomBelow(this.#host.random, REMINDERS);
    this.#proposed = { plan, agreed: new Set([this.#host.nodeId]), remindersLeft };
    this.#ask(plan, this.#proposed.agreed);
    this.#formIfAgreed();
  }

  /**
   * Resends the plan to each node that has not agreed, since a node that ignored the plan earlier may accept
   * it now. After the last reminder, withdraws the plan. Must be called at regular intervals.
   */
  remind(): void {
    if (this.#pause > 0) this.#pause--;
    const proposed = this.#proposed;
    if (proposed === undefined) return;
    if (proposed.remindersLeft-- > 0) return this.#ask(proposed.plan, proposed.agreed);
    this.#withdraw();
    this.#pause = 1 + randomBelow(this.#host.random, REMINDERS);
  }

  #ask(plan: Plan, agreed: ReadonlySet<string>): void {
    for (const { nodeId } of plan.members) {
      if (!agreed.has(nodeId)) this.#host.send(nodeId, { kind: "propose", plan });
    }
  }

  /** Handles a coordinator's plan: agrees to it or ignores it. */
  asked(coordinator: string, plan: Plan): void {
    const other = this.#proposed === undefined ? this.#agreed?.coordinator : this.#host.nodeId;
    const objection = other !== undefined && other !== coordinator
      ? `this node has agreed to the plan of ${other}`
      : objectionTo(plan, coordinator, this.#host.scene());
    if (objection !== undefined) {
      this.#host.logger.debug("did not agree to form a cluster", { coordinator, reason: objection });
      return;
    }
    // A newer plan of the same coordinator replaces its older one.
    this.#agreed = { plan, coordinator };
    this.#host.send(coordinator, { kind: "agree", clusterId: plan.clusterId });
  }

  agreed(nodeId: string, clusterId: string): void {
    if (this.#proposed?.plan.clusterId !== clusterId) return;
    this.#proposed.agreed.add(nodeId);
    this.#formIfAgreed();
  }

  withdrawn(coordinator: string, clusterId: string): void {
    if (this.#agreed?.coordinator === coordinator && this.agreedTo(clusterId)) this.#agreed = undefined;
  }

  /**
   * Called when a peer disconnects. Abandons that peer's plan to form a cluster. Also withdraws this node's
   * own plan if the plan includes the peer.
   */
  down(nodeId: string): void {
    if (this.#agreed?.coordinator === nodeId) this.#agreed = undefined;
    if (this.#proposed?.plan.members.some((member) => member.nodeId === nodeId) === true) this.#withdraw();
  }

  /**
   * Drops all plans to form a cluster. Called when this node joins a cluster, leaves one, or stops taking
   * part in Raft.
   */
  reset(): void {
    this.#withdraw();
    this.#agreed = undefined;
  }

  #withdraw(): void {
    const proposed = this.#proposed;
    if (proposed === undefined) return;
    this.#proposed = undefined;
    this.#release(proposed.plan);
  }

  /** Withdraws a plan, so that the nodes in it are free to agree to another plan. */
  #release({ clusterId, members }: Plan): void {
    for (const { nodeId } of members) {
      if (nodeId !== this.#host.nodeId) this.#host.send(nodeId, { kind: "withdraw", clusterId });
    }
  }

  #formIfAgreed(): void {
    const proposed = this.#proposed;
    if (proposed === undefined) return;
    if (!proposed.plan.members.every(({ nodeId }) => proposed.agreed.has(nodeId))) return;
    this.#proposed = undefined;
    if (!this.#host.form(proposed.plan)) this.#release(proposed.plan);
  }
}

/**
 * An id begins with the second in which the cluster was first formed, so that the older of two equal clusters takes
 * precedence (strangers.ts). The `f` sorts it after most ids of earlier releases, which are all random.
 */
function newClusterId(former: string | null, { clock, random }: FounderHost): string {
  const age = former ?? `f${Math.floor(clock.wallTime() / 1_000).toString(16).padStart(AGE_DIGITS - 1, "0")}`;
  return age.slice(0, AGE_DIGITS) + hex(random.bytes(8)).slice(AGE_DIGITS);
}

/** Returns how long ago a cluster was first formed, in ms. Is meaningless, and large, for the random ids of earlier releases. */
export function ageOf(clusterId: string, wallMs: number): number {
  return Math.abs(wallMs - 1_000 * parseInt(clusterId.slice(1, AGE_DIGITS), 16));
}

function sameMembers(a: readonly PlannedMember[], b: readonly PlannedMember[]): boolean {
  return a.length === b.length && a.every(({ nodeId, raftId, voter }, index) => {
    const other = b[index];
    return other !== undefined && nodeId === other.nodeId && raftId === other.raftId && voter === other.voter;
  });
}
