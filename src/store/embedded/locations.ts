/** Knows where this node and its peers keep their logs. A node with a Redis tells its peers whenever that changes. */
import { oneOf, record } from "../../lib/codec/codec.ts";
import type { Links, Session } from "../../peers/link/contract.ts";
import { type Calls, LOGS_CAPABILITY, NOTHING, type Topic } from "../../peers/rpc/log_calls.ts";
import { optional, TEXT } from "./codecs.ts";

/** Understands `STANDING`, and the stages of a move. */
const CAPABILITY = "log-places";
/** Has a Redis in its options, sends `STANDING`, and lets its peers use the logs there. */
const HAS_REDIS = "logs-in-redis";

/**
 * - `unsure`: the node is looking at its disk and at Redis.
 * - `empty`: it has no embedded logs, and waits for its peers to say the same.
 * - `moved`: it uses Redis, and the embedded logs take no more writes.
 */
const LOCATIONS = ["unsure", "empty", "embedded", "redis", "moved"] as const;
export type LogLocation = typeof LOCATIONS[number];

export interface Standing {
  readonly location: LogLocation;
  /** Why this node, as the leader, cannot move the logs. */
  readonly trouble: string | undefined;
  /** The id of its Redis, once that has answered. */
  readonly redisId: string | undefined;
}

const STANDING: Topic<Standing, void> = {
  number: 23,
  action: "tell where the logs are",
  argument: record<Standing>({
    location: oneOf("place", LOCATIONS),
    trouble: optional(TEXT),
    redisId: optional(TEXT),
  }),
  result: NOTHING,
};

export class LogLocations {
  /** Called when `isApart()` may have changed for a peer. */
  changed: (session: Session) => void = () => {};
  readonly #calls: Calls;
  readonly #ofCopy: () => LogLocation | undefined;
  /** Has all peers that have greeted. */
  readonly #peers = new Map<Session, Standing | undefined>();
  #own: Standing | undefined;

  /** Must run before the links start. `ofCopy` returns the location by this node's copy of the logs, if it has one. */
  constructor(
    links: Pick<Links, "greeting">,
    calls: Calls,
    hasRedis: boolean,
    ofCopy: () => LogLocation | undefined,
  ) {
    this.#calls = calls;
    this.#ofCopy = ofCopy;
    links.greeting.capabilities.add(CAPABILITY);
    if (hasRedis) links.greeting.capabilities.add(HAS_REDIS);
    this.#own = hasRedis ? { location: "unsure", trouble: undefined, redisId: undefined } : undefined;
    calls.handle(STANDING, (standing, from) => {
      this.#peers.set(from, standing);
      if (from.settings !== undefined) this.changed(from);
    });
    calls.greetedListeners.push((session) => {
      this.#peers.set(session, this.#peers.get(session));
      this.#tell(session);
    });
    calls.downListeners.push((session) => this.#peers.delete(session));
  }

  /** Undefined on a node that has neither a Redis nor a copy, and so uses the store of its host. */
  get own(): LogLocation | undefined {
    return this.#own?.location ?? this.#ofCopy();
  }

  get peers(): Session[] {
    return [...this.#peers.keys()];
  }

  /** The peers that have a copy of the embedded logs. */
  get members(): Session[] {
    return this.peers.filter(({ capabilities }) => capabilities.has(LOGS_CAPABILITY));
  }

  get membersWithoutRedis(): Session[] {
    return this.members.filter((member) => !this.hasRedis(member));
  }

  get trouble(): string | undefined {
    return [this.#own, ...this.#peers.values()].find((standing) => standing?.trouble !== undefined)?.trouble;
  }

  /** Only for a node with a Redis. */
  announce(change: Partial<Standing>): void {
    const before = this.#own as Standing, own = this.#own = { ...before, ...change };
    if (
      own.location === before.location && own.trouble === before.trouble && own.redisId === before.redisId
    ) {
      return;
    }
    for (const session of this.peers) {
      this.#tell(session);
      if (session.settings !== undefined) this.changed(session);
    }
  }

  /** Undefined as for `own`. */
  of(session: Session): LogLocation | undefined {
    const { capabilities } = session;
    if (capabilities.has(HAS_REDIS)) return this.#peers.get(session)?.location ?? "unsure";
    return capabilities.has(LOGS_CAPABILITY) ? "embedded" : undefined;
  }

  redisIdOf(session: Session): string | undefined {
    return this.#peers.get(session)?.redisId;
  }

  hasRedis(session: Session): boolean {
    return session.capabilities.has(HAS_REDIS);
  }

  /** Whether a peer writes to another store than this node. */
  isApart(session: Session): boolean {
    const own = this.own ?? (this.hasRedis(session) ? undefined : "embedded"), other = this.of(session);
    return (own === "embedded" && other === "redis") || (own === "redis" && other === "embedded");
  }

  /** Whether this node may use the logs through a peer. */
  isHost(session: Session): boolean {
    if (!this.hasRedis(session)) return this.own !== "moved" && this.#calls.isHost(session);
    const location = this.of(session), isInRedis = location === "redis" || location === "moved";
    return !this.isApart(session) && (isInRedis ? this.#calls.isUp(session) : this.#calls.isHost(session));
  }

  #tell(session: Session): void {
    if (this.#own !== undefined && session.capabilities.has(CAPABILITY)) {
      this.#calls.tell(session, STANDING, this.#own);
    }
  }
}
