/** See README.md. This folder may import lib, load, link and replica. */
import type { Clock } from "../../lib/clock.ts";
import { NameMap } from "../../lib/collections/name_map.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Links, Session } from "../link/contract.ts";
import { CIRCLES_PORT } from "../link/ports.ts";
import { type Job, Scheduler } from "../../lib/load/scheduler.ts";
import { Circle, type CirclePeer, type Pair } from "./circle.ts";
import { type ConnectionCount, type NameIndex, ROUTES_TABLE, type SharedTable } from "./contract.ts";
import { Counts } from "./counts.ts";
import { Enrolment } from "./enrolment.ts";
import { Pairing } from "./pairing.ts";
import { CirclePeers, CIRCLES_CAPABILITY } from "./peers.ts";
import { RecentReads } from "./recent_reads.ts";

/** How long a node follows a name after its last use, in ms. */
export const FOLLOWING_MS = 10_000;
/** With so many followed names, publications ask the index each time, and other uses follow for `BRIEF_FOLLOW_MS`. */
export const FOLLOWED_NAMES_MAX = 50_000;
const BRIEF_FOLLOW_MS = 1_000;
/** What the scheduler counts for leaving a circle. */
const PARTING_STEPS = 10;

export interface CirclesContext {
  readonly links: Pick<Links, "nodeId" | "incarnation" | "greeting" | "register">;
  readonly index: NameIndex;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The names that this node cares about, and the peers with which it exchanges their claims. */
export class Circles {
  readonly counts: Counts;
  readonly #clock: Clock;
  readonly #byName = new NameMap<Circle>();
  readonly #circles = new Set<Circle>();
  readonly #peers = new Map<Session, CirclePeer>();
  readonly #tables: (SharedTable | undefined)[] = [];
  readonly #pairing: Pairing;
  readonly #enrolment: Enrolment;
  readonly #service: CirclePeers;
  /** The circles without a hold. They are looked at when the lease is renewed, so that they need no timer. */
  readonly #followed = new Set<Circle>();
  readonly #reads = new RecentReads(FOLLOWING_MS);
  #seeking = 0;
  #hasStopped = false;

  /** Must run before the links start, and before the services of the tables register. */
  constructor({ links, index, clock, logger }: CirclesContext) {
    const { nodeId, incarnation } = links, circles = this.#circles, tables = this.#tables;
    const peers = (): Iterable<CirclePeer> => this.#peers.values(),
      count = (): ConnectionCount => this.#count;
    this.#clock = clock;
    const counts = this.counts = new Counts(peers, count);
    const pairing = this.#pairing = new Pairing(tables, (name) => this.#byName.get(name), clock);
    const enrolment = this.#enrolment = new Enrolment({
      incarnation,
      index,
      clock,
      logger,
      circles,
      peers,
      count,
      attended: (leases) => counts.attended(leases),
      ticked: () => this.#expireAll(),
    });
    this.#service = new CirclePeers({
      nodeId,
      clock,
      peers: this.#peers,
      circles,
      tables,
      pairing,
      enrolment,
      counts,
    });
    links.greeting.capabilities.add(CIRCLES_CAPABILITY);
    links.register(CIRCLES_PORT, this.#service);
  }

  /** Makes a table's claims go to circles. Peers without circles still get the whole table. */
  share(number: number, table: SharedTable): void {
    this.#tables[number] = table;
    table.replication.awaitsDecision = true;
    table.claims.onOwnChange = (id, claim, step) => {
      const name = table.nameOf(id), holds = table.many === undefined ? step : 0;
      const known = this.#byName.get(name);
      if (known !== undefined) this.#pairing.changed(known, number, id, claim);
      if (holds > 0) this.#hold(known ?? this.#begin(name));
      else if (holds < 0 && known !== undefined) this.#release(known);
      if (number === ROUTES_TABLE) this.counts.changed();
    };
  }

  start(): void {
    this.#enrolment.start();
  }

  /** Takes this node's names out of the index, as far as that is quick. Never rejects. */
  stop(): Promise<void> {
    this.#hasStopped = true;
    return this.#enrolment.quit();
  }

  /** See `IndexStats`. */
  stats(): { readonly names: number; readonly followed: number; readonly isFilled: boolean } {
    return { names: this.#circles.size, followed: this.#followed.size, isFilled: this.#enrolment.isFilled };
  }

  /** Whether a call of `seek()` has not resolved yet. */
  get isSeeking(): boolean {
    return this.#seeking > 0;
  }

  /** The peers that do not send their whole tables. */
  sessions(): Iterable<Session> {
    return this.#peers.keys();
  }

  /** Returns how many connections a peer has, or undefined if it sends its whole tables. */
  countOf(session: Session): number | undefined {
    return this.#peers.get(session)?.count.connections;
  }

  // --- Caring about names ---

  /** Keeps this node in a circle until the returned function is called, which must happen once. */
  hold(name: string): Unsubscribe {
    const circle = this.#byName.get(name) ?? this.#begin(name);
    this.#hold(circle);
    return () => this.#release(circle);
  }

  /** Keeps this node in a circle for a while, if it is in it. */
  touch(name: string): void {
    const circle = this.#byName.get(name);
    if (circle !== undefined) this.#keep(circle);
  }

  /** Enters names that this node is about to claim. Resolves when the index has them, or was given up. */
  expect(names: readonly string[]): Promise<unknown> | undefined {
    return allOf(names.map((name) => {
      const circle = this.#byName.get(name) ?? (this.#isFull ? undefined : this.#begin(name));
      if (circle !== undefined) this.#keep(circle, BRIEF_FOLLOW_MS);
      return circle && entryOf(circle);
    }));
  }

  // --- Waiting for a circle. Each call returns undefined if there is nothing to wait for. ---

  /** Resolves when the circle knows this node's claims on a name. Suspect peers need not know the `many` of them. */
  confirmed(name: string): Promise<unknown> | undefined {
    return this.#awaitPairs(
      name,
      ({ peer: { out }, claimedAt, changedAt }) =>
        allOf([
          out.confirmed(claimedAt, true),
          changedAt > claimedAt ? out.confirmed(changedAt, false) : undefined,
        ]),
    );
  }

  /** Like `confirmed()`, but waits for no suspect peer. */
  mostlyConfirmed(name: string): Promise<unknown> | undefined {
    return this.#awaitPairs(name, ({ peer, changedAt }) => peer.out.confirmed(changedAt, false));
  }

  /** Resolves when this node has the claims on a name, except those of suspect peers. */
  loaded(name: string): Promise<unknown> | undefined {
    return this.#awaitPairs(
      name,
      ({ peer, greeting }) => greeting && peer.out.confirmed(greeting.position, false),
    );
  }

  /** Follows a name. Resolves when a peer's claim on it arrives, or all peers in the circle have answered. */
  seek(name: string): Promise<unknown> | undefined {
    if (this.#peers.size === 0 && !this.#byName.has(name)) return undefined;
    const circle = this.#byName.get(name) ?? this.#begin(name);
    this.#keep(circle);
    if (circle.sought !== undefined) return circle.sought.promise;
    const loaded = this.#awaitPairs(
      name,
      ({ peer, greeting }) => greeting && peer.out.confirmed(greeting.position, true),
    );
    if (loaded === undefined) return undefined;
    const { promise, resolve } = circle.sought = Promise.withResolvers();
    this.#hold(circle);
    this.#seeking++;
    void loaded.then(() => resolve());
    void promise.then(() => {
      this.#seeking--;
      circle.sought = undefined;
      this.#keep(circle);
      this.#release(circle);
    });
    return promise;
  }

  /** Follows a name together with a peer that is known to claim it. Resolves when its claims have arrived. */
  meet(name: string, session: Session): Promise<unknown> | undefined {
    const peer = this.#peers.get(session), circle = this.#byName.get(name) ?? this.#begin(name);
    this.#keep(circle);
    if (peer === undefined) return undefined;
    this.#pairing.greet(circle, peer);
    return peer.out.confirmed(peer.out.position, true);
  }

  /** Resolves when the peers have applied all changes of this node's routes. */
  routesConfirmed(): Promise<unknown> | undefined {
    return allOf(Array.from(this.#peers.values(), ({ out, routedAt }) => out.confirmed(routedAt, true)));
  }

  // --- Finding the nodes of a name ---

  /**
   * Finds the nodes that may claim a name. Returns undefined if they are in the table or among `pendingOf()`. Otherwise
   * resolves, when that is so, with a function that returns any further ones. A name that is used again is followed.
   */
  find(name: string): Promise<() => string[]> | undefined {
    let circle = this.#byName.get(name);
    if (circle === undefined) {
      if (this.#peers.size === 0) return undefined;
      if (this.#reads.isRepeated(name, this.#clock.now()) && !this.#isFull) circle = this.#begin(name);
      else {
        return new Promise((resolve) =>
          this.#enrolment.read(name, (candidates) => resolve(() => candidates().map(nodeIdOf)))
        );
      }
    }
    this.#keep(circle);
    return entryOf(circle)?.then(() => () => []);
  }

  /** Returns the peers that may claim a name, and whose answer to a greeting is on its way. */
  pendingOf(name: string): string[] {
    const nodeIds: string[] = [];
    for (const { greeting, peer } of this.#byName.get(name)?.pairs ?? []) {
      if (greeting !== undefined) nodeIds.push(nodeIdOf(peer));
    }
    return nodeIds;
  }

  /** Whether a claim that a peer has made at `wallTime` is from before this node cared about the name. */
  isOld(name: string, nodeId: string, wallTime: number): boolean {
    const pair = this.#byName.get(name)?.pairs.find(({ peer, greeting }) =>
      greeting && nodeIdOf(peer) === nodeId
    );
    return pair?.greeting?.isQuiet === true && wallTime < pair.greeting.newsFrom;
  }

  // --- The life of a circle ---

  get #count(): ConnectionCount {
    const claims = this.#tables[ROUTES_TABLE]?.claims;
    return { connections: claims?.table.countOf(claims.self) ?? 0, change: claims?.log.number ?? 0 };
  }

  get #isFull(): boolean {
    return this.#followed.size >= FOLLOWED_NAMES_MAX;
  }

  /** `#hold()` or `#keep()` must follow. */
  #begin(name: string): Circle {
    const circle = new Circle(name), beganAt = this.#clock.now();
    if (this.#hasStopped) return Object.assign(circle, { entering: undefined });
    this.#byName.set(name, circle);
    this.#circles.add(circle);
    this.#enrolment.enter(circle, (candidates) => {
      const peers = this.#circles.has(circle) ? candidates() : [];
      for (const peer of peers) this.#pairing.greet(circle, peer, beganAt);
      circle.entering?.entered?.resolve();
      circle.entering = undefined;
    });
    return circle;
  }

  #hold(circle: Circle): void {
    if (circle.holds++ === 0) this.#followed.delete(circle);
  }

  #release(circle: Circle): void {
    if (--circle.holds > 0) return;
    this.#keep(circle, Math.max(...this.#tables.map((table) => table?.many?.lingerMs(circle.name) ?? 0)));
  }

  #keep(circle: Circle, ms: number = this.#isFull ? BRIEF_FOLLOW_MS : FOLLOWING_MS): void {
    const now = this.#clock.now();
    circle.keptUntil = Math.max(circle.keptUntil, now + ms);
    if (circle.holds > 0 || this.#hasStopped) return;
    this.#followed.add(circle);
    // Without a delay, the parting shares its packet with the withdrawal of the last claim.
    if (circle.keptUntil <= now) queueMicrotask(() => this.#expire(circle, now));
  }

  #expireAll(): void {
    if (this.#followed.size > 0) {
      Scheduler.of(this.#clock).run("closing", this.#expiries(this.#clock.now()), this);
    }
  }

  *#expiries(now: number): Job {
    for (const circle of [...this.#followed].filter(({ keptUntil }) => keptUntil <= now)) {
      this.#expire(circle, now);
      yield PARTING_STEPS;
    }
  }

  #expire(circle: Circle, now: number): void {
    if (circle.keptUntil > now || this.#hasStopped || !this.#followed.delete(circle)) return;
    this.#byName.delete(circle.name);
    this.#circles.delete(circle);
    this.#enrolment.leave(circle);
    this.#pairing.part(circle);
  }

  #awaitPairs(
    name: string,
    wait: (pair: Pair) => Promise<unknown> | undefined,
  ): Promise<unknown> | undefined {
    const circle = this.#byName.get(name);
    if (circle === undefined) return undefined;
    const all = (): Promise<unknown> | undefined => allOf(circle.pairs.map(wait));
    return entryOf(circle)?.then(all) ?? all();
  }
}

function entryOf({ entering }: Circle): Promise<void> | undefined {
  return entering && (entering.entered ??= Promise.withResolvers()).promise;
}

function allOf(waits: readonly (Promise<unknown> | undefined)[]): Promise<unknown> | undefined {
  const pending = waits.filter((wait) => wait !== undefined);
  return pending.length > 1 ? Promise.all(pending) : pending[0];
}

function nodeIdOf({ session }: CirclePeer): string {
  return session.nodeId;
}
