import type { Clock } from "../../lib/clock.ts";
import { NONE } from "../../lib/collections/id_index.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Claim } from "../replica/wire.ts";
import { type Circle, type CirclePeer, Pair } from "./circle.ts";
import { ROUTES_TABLE, type SharedTable } from "./contract.ts";
import type { Item } from "./wire.ts";

/** Brings peers into circles and out of them, and exchanges the claims in a circle. */
export class Pairing {
  readonly #tables: readonly (SharedTable | undefined)[];
  readonly #circleOf: (name: string) => Circle | undefined;
  readonly #clock: Clock;

  /** `tables` is by number. */
  constructor(
    tables: readonly (SharedTable | undefined)[],
    circleOf: (name: string) => Circle | undefined,
    clock: Clock,
  ) {
    this.#tables = tables;
    this.#circleOf = circleOf;
    this.#clock = clock;
  }

  /** Asks a peer into a circle, unless it is there. For `beganAt`, see `CircleGreeting`. */
  greet(circle: Circle, peer: CirclePeer, beganAt?: number): Pair {
    const known = circle.pairWith(peer);
    if (known !== undefined) return known;
    const { out } = peer, pair = add(circle, peer), isFresh = beganAt !== undefined;
    out.write({ kind: "greet", isFresh, name: circle.name });
    this.#sendClaims(pair);
    const position = pair.claimedAt = pair.changedAt = out.position, sentAt = this.#clock.now();
    const isQuiet = isFresh && !out.isSuspect;
    pair.greeting = { pair, position, sentAt, beganAt, isWelcomed: false, isQuiet, newsFrom: 0 };
    peer.greetings.pushBack(pair.greeting);
    out.ask();
    return pair;
  }

  /** Tells a circle that this node has made or withdrawn a claim. */
  changed(circle: Circle, table: number, id: string, claim: Claim | undefined): void {
    const item: Item = claim === undefined ? { kind: "remove", table, id } : { kind: "put", table, claim };
    for (const pair of circle.pairs) {
      pair.changedAt = pair.peer.out.write(item);
      if (this.#tables[table]?.many === undefined) pair.claimedAt = pair.changedAt;
      if (table === ROUTES_TABLE) pair.peer.routedAt = pair.changedAt;
    }
  }

  /** Leaves a circle. */
  part(circle: Circle): void {
    for (const pair of circle.pairs) {
      pair.peer.out.write({ kind: "part", name: circle.name });
      this.#drop(pair);
    }
    for (const table of this.#tables) table?.many?.left(circle.name);
  }

  /** Takes a peer out of all circles. Its claims go with its session. */
  forget(peer: CirclePeer): void {
    for (const pair of peer.pairs) remove(pair);
  }

  /** Applies an item about a circle. Throws `malformed`. */
  apply(peer: CirclePeer, item: Item): void {
    switch (item.kind) {
      case "greet":
        return this.#greeted(peer, item.name, item.isFresh);
      case "welcome":
        return this.#answered(peer, item.wallTime);
      case "refuse":
        return this.#answered(peer, undefined);
      case "confirmed":
        while (peer.answered > 0 && (peer.greetings.front()?.position as number) <= item.position) {
          (peer.greetings.popFront()?.pair as Pair).greeting = undefined;
          peer.answered--;
        }
        return peer.out.heard(item.position);
      case "part": {
        const pair = this.#pairFor(peer, item.name);
        return pair && this.#drop(pair);
      }
      case "put":
        return this.#put(peer, this.#table(peer, item.table), item.claim);
      case "remove": {
        const table = this.#table(peer, item.table), pair = this.#pairFor(peer, table.nameOf(item.id));
        if (table.many !== undefined) pair?.ids?.delete(item.id);
        return pair && table.replication.receiverOf(peer.session)?.remove(item.id);
      }
      case "note":
        if (this.#pairFor(peer, item.name)?.greeting?.isQuiet !== true) return;
        for (const table of this.#tables) table?.many?.noted(item.name, item.note);
    }
  }

  #greeted(peer: CirclePeer, name: string, isFresh: boolean): void {
    const circle = this.#circleOf(name), { out } = peer;
    if (circle === undefined) return void out.write({ kind: "refuse" });
    out.write({ kind: "welcome", wallTime: this.#clock.wallTime() });
    this.#sendClaims(circle.pairWith(peer) ?? add(circle, peer));
    for (const table of isFresh ? this.#tables : []) {
      for (const note of table?.many?.notesOn(name) ?? []) out.write({ kind: "note", name, note });
    }
  }

  /** Each greeting gets one answer, in order. `wallTime` is undefined for a refusal. */
  #answered(peer: CirclePeer, wallTime: number | undefined): void {
    const greeting = peer.greetings.at(peer.answered++);
    if (greeting === undefined) throw malformed(peer, "answers a greeting that was never sent");
    const { pair, sentAt, beganAt = sentAt } = greeting;
    if (wallTime === undefined) return remove(pair);
    greeting.isWelcomed = true;
    // The peer has read its clock about halfway.
    greeting.newsFrom = Math.floor(wallTime - ((sentAt + this.#clock.now()) / 2 - beganAt));
  }

  #put(peer: CirclePeer, table: SharedTable, claim: Claim): void {
    const pair = this.#pairFor(peer, table.nameOf(claim.id));
    if (pair === undefined) return;
    // A claim in the welcome is older than this node's, whatever the clocks say.
    if (table.isExclusive && pair.greeting?.beganAt !== undefined) {
      table.claims.outrank(claim.id, claim.stamp);
    }
    if (table.many !== undefined) (pair.ids ??= new Set()).add(claim.id);
    table.replication.receiverOf(peer.session)?.put(claim);
    pair.circle.sought?.resolve();
  }

  #sendClaims({ circle: { name }, peer: { out } }: Pair): void {
    this.#tables.forEach((shared, number) => {
      if (shared === undefined) return;
      const { table, self } = shared.claims;
      for (const id of shared.idsOf(name)) {
        const slot = table.claim(self, id);
        // The peer must never know of this node in the circle without knowing whether to publish to it.
        if (slot !== NONE) {
          out.write({ kind: "put", table: number, claim: table.claimAt(slot) }, !shared.many);
        }
      }
    });
  }

  #drop(pair: Pair): void {
    remove(pair);
    for (const table of this.#tables) {
      const receiver = table?.replication.receiverOf(pair.peer.session);
      if (table === undefined || receiver === undefined) continue;
      for (const id of table.many ? pair.ids ?? [] : table.idsOf(pair.circle.name)) receiver.remove(id);
    }
  }

  /** Returns the pair to which the peer's next item about a name belongs, if any. */
  #pairFor(peer: CirclePeer, name: string): Pair | undefined {
    const pair = this.#circleOf(name)?.pairWith(peer);
    return pair?.greeting?.isWelcomed === false ? undefined : pair;
  }

  #table(peer: CirclePeer, number: number): SharedTable {
    const table = this.#tables[number];
    if (table === undefined) throw malformed(peer, `names the unknown table ${number}`);
    return table;
  }
}

function add(circle: Circle, peer: CirclePeer): Pair {
  const pair = new Pair(circle, peer);
  circle.pairs = circle.pairs.concat(pair);
  peer.pairs.add(pair);
  return pair;
}

function remove(pair: Pair): void {
  if (pair.peer.pairs.delete(pair)) pair.circle.pairs = pair.circle.pairs.filter((each) => each !== pair);
}

function malformed({ session }: CirclePeer, problem: string): FlotillaError {
  return new FlotillaError(
    "malformed",
    `cannot read a frame of node ${shown(session.nodeId)}: it ${problem}`,
  );
}
