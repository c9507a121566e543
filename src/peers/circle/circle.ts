/** What a node knows of one name, of one peer, and of a peer that shares a name. */
import type { Clock } from "../../lib/clock.ts";
import { Deque } from "../../lib/collections/deque.ts";
import type { Session } from "../link/contract.ts";
import type { ConnectionCount } from "./contract.ts";
import { Outflow } from "./outflow.ts";

const NO_PAIRS: readonly Pair[] = [];

/** Like `PromiseWithResolvers<void>`, which users' projects lack before ES2024. */
interface Awaiting {
  readonly promise: Promise<void>;
  readonly resolve: () => void;
}

/** A name that this node holds or follows. */
export class Circle {
  readonly name: string;
  readonly hash: number;
  /** Never changed in place, so it may be iterated while pairs come and go. */
  pairs: readonly Pair[] = NO_PAIRS;
  holds = 0;
  /** Until when the name is kept without a hold, by `Clock.now()`. */
  keptUntil = 0;
  /** The shard's run in which the index has taken the name; 0 while it was never sent, and -1 without an answer. */
  enteredIn = 0;
  /** Set until the index has answered, or was given up. */
  entering: { entered?: Awaiting } | undefined = {};
  /** Resolves when a peer's claim arrives. */
  sought: Awaiting | undefined = undefined;

  constructor(name: string) {
    this.name = name;
    this.hash = nameHash(name);
  }

  pairWith(peer: CirclePeer): Pair | undefined {
    for (const pair of this.pairs) if (pair.peer === peer) return pair;
    return undefined;
  }
}

/** FNV-1a over code units. It chooses a name's shard, so all releases must have the same. */
export function nameHash(name: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
  return (hash ^ hash >>> 16) & 0x3fffffff;
}

/** This node's greeting for a name, until the peer has confirmed it. Times are those of `Clock.now()`. */
export interface CircleGreeting {
  readonly pair: Pair;
  readonly position: number;
  readonly sentAt: number;
  /** When this node began to care about the name. Undefined if that was long before the greeting. */
  readonly beganAt: number | undefined;
  /** Until the welcome, all that the peer says of the name is from an earlier pair. */
  isWelcomed: boolean;
  /** Whether the claims in the welcome are no news, unless they were made since `newsFrom` by the peer's wall clock. */
  isQuiet: boolean;
  newsFrom: number;
}

/** A peer in a circle. */
export class Pair {
  readonly circle: Circle;
  readonly peer: CirclePeer;
  greeting: CircleGreeting | undefined = undefined;
  /** The positions of the latest item that decides where publications go, and of the latest item of any kind. */
  claimedAt = 0;
  changedAt = 0;
  /** The peer's claims in the table that has many for a name. */
  ids: Set<string> | undefined = undefined;

  constructor(circle: Circle, peer: CirclePeer) {
    this.circle = circle;
    this.peer = peer;
  }
}

/** A peer that uses circles, or has not said yet whether it does. */
export class CirclePeer {
  readonly session: Session;
  readonly out: Outflow;
  /** How many names this node had when the session began. */
  readonly names: number;
  readonly pairs: Set<Pair> = new Set();
  /** The unconfirmed greetings, oldest first. The first `answered` of them have their welcome or refusal. */
  readonly greetings: Deque<CircleGreeting> = new Deque();
  answered = 0;
  /** By shard: the epoch in which the index has all of the peer's names, and the number of that announcement. */
  readonly epochs: Map<number, { readonly epoch: string; readonly heardAt: number }> = new Map();
  /** The position of the latest change of a route. */
  routedAt = 0;
  count: ConnectionCount = { connections: 0, change: 0 };
  /** The change up to which the peer was told this node's count. */
  toldChange = -1;

  constructor(session: Session, names: number, clock: Clock) {
    this.session = session;
    this.names = names;
    this.out = new Outflow(session, clock);
  }
}
