import { type Clock, everyInStep, type Timer } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { type Circle, type CirclePeer, nameHash } from "./circle.ts";
import type { ConnectionCount, IndexShard, NameIndex, NodeLease } from "./contract.ts";
import { CURRENT_LEASE_MS } from "./counts.ts";
import { type Listed, type Listing, Shard, UNFILLED } from "./shard.ts";
import { Sweeper } from "./sweeper.ts";

/** How often a node renews its lease, tells its count, and sends the names that it has left, in ms. */
const ATTEND_MS = 1_000;
/** A node _rests_ when no count has changed for so many of these ticks. It then renews its lease only once in as many. */
const REST_TICKS = 10;
/** How long a node that stops tries to take its names out of the index, in ms. */
const QUIT_MS_MAX = 1_000;

/** Returns the peers that may care about a name, as of the time at which the index was asked. */
export type Candidates = () => CirclePeer[];

export interface EnrolmentContext {
  readonly incarnation: string;
  readonly index: NameIndex;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly circles: ReadonlySet<Circle>;
  peers(): Iterable<CirclePeer>;
  count(): ConnectionCount;
  /** Called every second, before the names that were left are sent. */
  ticked(): void;
  /** Called after each renewal with the leases of all nodes, or with undefined if the index has not answered. */
  attended(leases: readonly NodeLease[] | undefined): void;
}

/** This node in the index: its names in all shards, its lease, and the epochs that it and its peers announce. */
export class Enrolment {
  readonly #context: EnrolmentContext;
  readonly #sweeper: Sweeper;
  /** Empty until the index has opened. */
  #shards: readonly Shard[] = [];
  #remotes: readonly IndexShard[] = [];
  /** How many announcements of peers have arrived. */
  #hearings = 0;
  #ticks: Timer | undefined;
  /** The sum of the numbers of all counts, and for how many ticks it has been the same. */
  #changes = 0;
  #calmTicks = 0;
  /** How many ticks may pass without a renewal. */
  #restTicks = 0;
  #isBusy = false;
  #hasStopped = false;

  constructor(context: EnrolmentContext) {
    this.#context = context;
    this.#sweeper = new Sweeper(context);
  }

  /** Whether the index has all of this node's names. */
  get isFilled(): boolean {
    return this.#shards.length > 0 && this.#shards.every(({ isFilled }) => isFilled);
  }

  start(): void {
    if (this.#hasStopped) return;
    this.#ticks = everyInStep(this.#context.clock, ATTEND_MS, () => void this.#tick());
    void this.#tick();
  }

  async quit(): Promise<void> {
    this.#ticks?.cancel();
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#context.clock.timer(QUIT_MS_MAX, resolve);
    await Promise.race([promise, Promise.all(this.#shards.map((shard) => shard.quit()))]);
    timer.cancel();
    this.#hasStopped = true;
    this.#sweeper.stop();
    for (const shard of this.#shards) shard.stop();
  }

  enter(circle: Circle, done: (candidates: Candidates) => void): void {
    const at = circle.hash % this.#shards.length, listed = this.#listed(at, done), shard = this.#shards[at];
    if (shard === undefined) listed(undefined);
    else shard.enter(circle, listed);
  }

  read(name: string, done: (candidates: Candidates) => void): void {
    const at = nameHash(name) % this.#shards.length,
      listed = this.#listed(at, done),
      shard = this.#shards[at];
    if (shard === undefined) listed(undefined);
    else shard.read(name, listed);
  }

  leave(circle: Circle): void {
    this.#shards[circle.hash % this.#shards.length]?.leave(circle);
  }

  /** Must be called for each new peer. */
  tell({ out }: CirclePeer): void {
    this.#shards.forEach(({ announcement }, shard) =>
      out.write({ kind: "epoch", shard, epoch: announcement })
    );
  }

  heard(peer: CirclePeer, shard: number, epoch: string): void {
    peer.epochs.set(shard, { epoch, heardAt: ++this.#hearings });
    if (epoch !== UNFILLED) this.#shards[shard]?.compare(epoch.replace(UNFILLED, ""));
  }

  /** An announcement only speaks for the answers to later calls: the peer may have entered the name in between. */
  #listed(shard: number, done: (candidates: Candidates) => void): Listed {
    const askedAt = this.#hearings;
    const mayCare = ({ epochs, session }: CirclePeer, { epoch, nodes }: Listing): boolean => {
      const announced = epochs.get(shard);
      return announced?.epoch !== epoch || announced.heardAt > askedAt || nodes.includes(session.incarnation);
    };
    return (listing) =>
      done(() =>
        [...this.#context.peers()].filter((peer) => listing === undefined || mayCare(peer, listing))
      );
  }

  async #tick(): Promise<void> {
    const { index, incarnation, logger, count, attended } = this.#context;
    this.#context.ticked();
    for (const shard of this.#shards) shard.flush();
    const isResting = this.#countCalmTicks() >= REST_TICKS;
    if (isResting && --this.#restTicks > 0) return;
    this.#restTicks = 0;
    if (this.#isBusy) return attended(undefined);
    this.#isBusy = true;
    try {
      if (this.#shards.length === 0) this.#opened(await index.open(incarnation));
      if (this.#hasStopped) return;
      // Peers send their counts to a node with an old lease.
      const leases = await index.attend(count(), isResting ? CURRENT_LEASE_MS : 0);
      if (isResting) this.#restTicks = REST_TICKS;
      attended(leases);
      this.#sweeper.consider(this.#remotes, leases);
    } catch (thrown) {
      logger.debug("cannot reach the index", { reason: reasonOf(thrown) });
      attended(undefined);
    } finally {
      this.#isBusy = false;
    }
  }

  #countCalmTicks(): number {
    const { count, peers } = this.#context, before = this.#changes;
    this.#changes = count().change;
    for (const peer of peers()) this.#changes += peer.count.change;
    return this.#calmTicks = this.#changes === before ? this.#calmTicks + 1 : 0;
  }

  #opened(remotes: readonly IndexShard[]): void {
    const { clock, circles, peers } = this.#context;
    if (this.#hasStopped) return;
    this.#remotes = remotes;
    this.#shards = remotes.map((remote, shard) =>
      new Shard(remote, {
        clock,
        *circles() {
          for (const circle of circles) if (circle.hash % remotes.length === shard) yield circle;
        },
        // Shards share servers. Each would otherwise keep the next publication waiting in its turn.
        gaveUp: () => this.#shards.forEach((each) => each.look()),
        announced(epoch) {
          for (const { out } of peers()) out.write({ kind: "epoch", shard, epoch });
        },
      })
    );
  }
}
