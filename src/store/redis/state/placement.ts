/**
 * Finds out whether the peers keep the shared state where this node does. A node _settles_ once it has joined without
 * finding that the settled nodes keep it elsewhere. It then stays ready, whoever comes later.
 */
import type { Bytes } from "../../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../../lib/codec/cbor.ts";
import { asList } from "../../../lib/codec/shape.ts";
import type { Logger } from "../../../lib/logger.ts";
import { asWarning, type Warning } from "../../../lib/warning.ts";
import {
  CONTROL,
  type Lane,
  type Links,
  type LinkService,
  type Session,
} from "../../../peers/link/contract.ts";
import { PLACEMENT_PORT } from "../../../peers/link/ports.ts";
import { LOGS_CAPABILITY } from "../../../peers/rpc/log_calls.ts";

/** A node that has clients and the shared state names one of these. Nodes with Raft tell each other nothing. */
export const STATE_IN_REDIS = "state-in-redis";
const STATE_IN_RAFT = "state-in-raft";
/** A guest with the engine only listens. */
const GUEST_OF_REDIS = "guest-of-redis";
export const IN_RAFT = "Raft";

interface Standing {
  /** `IN_RAFT`, or the id of the state in Redis; empty while that is not known. */
  readonly location: string;
  readonly isSettled: boolean;
}

export interface PlacementContext {
  readonly links: Pick<Links, "greeting" | "register">;
  readonly logger: Logger;
  readonly isGuest: boolean;
  location(): string;
  hasJoined(): boolean;
  isDraining(nodeId: string): boolean;
}

export class Placement implements LinkService {
  readonly #context: PlacementContext;
  /** Undefined while the peer's standing is on its way. */
  readonly #standings = new Map<Session, Standing | undefined>();
  readonly #listeners = new Set<Session>();
  #own: Standing;
  #logged: string | undefined;

  /** Must run before the links start. */
  constructor(context: PlacementContext) {
    const { links, isGuest } = this.#context = context, location = context.location();
    this.#own = { location, isSettled: false };
    links.greeting.capabilities.add(
      location === IN_RAFT ? STATE_IN_RAFT : isGuest ? GUEST_OF_REDIS : STATE_IN_REDIS,
    );
    links.register(PLACEMENT_PORT, this);
  }

  get warning(): Warning | undefined {
    const { location } = this.#own, standings = [...this.#standings.values()];
    const other = standings.find((standing) => standing?.location && standing.location !== location)
      ?.location;
    if (other === undefined || location === "") return undefined;
    return asWarning(
      "other nodes keep the shared state in " +
        (location === IN_RAFT
          ? "Redis, and this one in Raft: give all nodes the same engine and raft (--engine, --raft)"
          : other === IN_RAFT
          ? "Raft, and this one in Redis: to join them, set raft to true (--raft); to replace them, restore their state here and stop them"
          : "another Redis: give all nodes the same engine (--engine)"),
    );
  }

  /** Settles if this node may, and tells the peers what has changed. Returns whether it has settled. */
  check(): boolean {
    const location = this.#context.location(), isSettled = this.#own.isSettled || this.#maySettle(location);
    if (location !== this.#own.location || isSettled !== this.#own.isSettled) {
      this.#own = { location, isSettled };
      for (const session of this.#listeners) this.#tell(session);
    }
    const warning = isSettled ? undefined : this.warning;
    if (warning !== undefined && warning !== this.#logged) this.#context.logger.warn(this.#logged = warning);
    return isSettled;
  }

  greeted(session: Session): void {
    const has = (name: string): boolean => session.capabilities.has(name),
      usesRaft = this.#own.location === IN_RAFT;
    const willTell = has(STATE_IN_REDIS) || (has(STATE_IN_RAFT) && !usesRaft);
    // A node that has served before this peer came settles first.
    if (willTell || has(GUEST_OF_REDIS)) this.check();
    if (willTell) this.#standings.set(session, undefined);
    else if (has(LOGS_CAPABILITY)) this.#standings.set(session, { location: IN_RAFT, isSettled: !usesRaft });
    if (this.#context.isGuest || !(willTell || has(GUEST_OF_REDIS))) return;
    this.#listeners.add(session);
    this.#tell(session);
  }

  frame(session: Session, _lane: Lane, payload: Bytes): void {
    const [location, isSettled] = asList(decodeCbor(payload), "the place of the shared state");
    this.#standings.set(session, { location: String(location), isSettled: isSettled === 1 });
    this.check();
  }

  down(session: Session): void {
    this.#standings.delete(session);
    this.#listeners.delete(session);
  }

  #maySettle(location: string): boolean {
    const { hasJoined, isDraining } = this.#context, standings = [...this.#standings];
    if (location === "" || !hasJoined() || standings.some(([, standing]) => standing === undefined)) {
      return false;
    }
    // Nodes that leave need a ready one to take their clients.
    const serving = standings.filter(([{ nodeId }, standing]) => standing?.isSettled && !isDraining(nodeId));
    return serving.length === 0 || serving.some(([, standing]) => standing?.location === location);
  }

  #tell(session: Session): void {
    session.send(CONTROL, PLACEMENT_PORT, encodeCbor([this.#own.location, this.#own.isSettled ? 1 : 0]));
  }
}
