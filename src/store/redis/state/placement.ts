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
import { LOGS_CAPABILITY } from "../../embedded/calls.ts";

/** A node that has clients and the shared state names one of these. Nodes with Raft tell each other nothing. */
export const STATE_IN_REDIS = "state-in-redis";
const STATE_IN_RAFT = "state-in-raft";
/** A guest with the engine only listens. */
const GUEST_OF_REDIS = "guest-of-redis";
export const RAFT_PLACE = "Raft";

interface Claim {
  /** `RAFT_PLACE`, or the id of the state in Redis; empty while that is not known. */
  readonly place: string;
  readonly isSettled: boolean;
}

export interface PlacementContext {
  readonly links: Pick<Links, "greeting" | "register">;
  readonly logger: Logger;
  readonly isGuest: boolean;
  place(): string;
  hasJoined(): boolean;
  isDraining(nodeId: string): boolean;
}

export class Placement implements LinkService {
  readonly #context: PlacementContext;
  /** Undefined while the peer's claim is on its way. */
  readonly #claims = new Map<Session, Claim | undefined>();
  readonly #listeners = new Set<Session>();
  #own: Claim;
  #logged: string | undefined;

  /** Must run before the links start. */
  constructor(context: PlacementContext) {
    const { links, isGuest } = this.#context = context, place = context.place();
    this.#own = { place, isSettled: false };
    links.greeting.capabilities.add(
      place === RAFT_PLACE ? STATE_IN_RAFT : isGuest ? GUEST_OF_REDIS : STATE_IN_REDIS,
    );
    links.register(PLACEMENT_PORT, this);
  }

  get warning(): Warning | undefined {
    const { place } = this.#own, claims = [...this.#claims.values()];
    const other = claims.find((claim) => claim?.place && claim.place !== place)?.place;
    if (other === undefined || place === "") return undefined;
    return asWarning(
      "other nodes keep the shared state in " +
        (place === RAFT_PLACE
          ? "Redis, and this one in Raft: give all nodes the same engine and raft (--engine, --raft)"
          : other === RAFT_PLACE
          ? "Raft, and this one in Redis: to join them, set raft to true (--raft); to replace them, restore their state here and stop them"
          : "another Redis: give all nodes the same engine (--engine)"),
    );
  }

  /** Settles if this node may, and tells the peers what has changed. Returns whether it has settled. */
  check(): boolean {
    const place = this.#context.place(), isSettled = this.#own.isSettled || this.#maySettle(place);
    if (place !== this.#own.place || isSettled !== this.#own.isSettled) {
      this.#own = { place, isSettled };
      for (const session of this.#listeners) this.#tell(session);
    }
    const warning = isSettled ? undefined : this.warning;
    if (warning !== undefined && warning !== this.#logged) this.#context.logger.warn(this.#logged = warning);
    return isSettled;
  }

  greeted(session: Session): void {
    const has = (name: string): boolean => session.capabilities.has(name),
      usesRaft = this.#own.place === RAFT_PLACE;
    const willTell = has(STATE_IN_REDIS) || (has(STATE_IN_RAFT) && !usesRaft);
    // A node that has served before this peer came settles first.
    if (willTell || has(GUEST_OF_REDIS)) this.check();
    if (willTell) this.#claims.set(session, undefined);
    else if (has(LOGS_CAPABILITY)) this.#claims.set(session, { place: RAFT_PLACE, isSettled: !usesRaft });
    if (this.#context.isGuest || !(willTell || has(GUEST_OF_REDIS))) return;
    this.#listeners.add(session);
    this.#tell(session);
  }

  frame(session: Session, _lane: Lane, payload: Bytes): void {
    const [place, isSettled] = asList(decodeCbor(payload), "the place of the shared state");
    this.#claims.set(session, { place: String(place), isSettled: isSettled === 1 });
    this.check();
  }

  down(session: Session): void {
    this.#claims.delete(session);
    this.#listeners.delete(session);
  }

  #maySettle(place: string): boolean {
    const { hasJoined, isDraining } = this.#context, claims = [...this.#claims];
    if (place === "" || !hasJoined() || claims.some(([, claim]) => claim === undefined)) return false;
    // Nodes that leave need a ready one to take their clients.
    const serving = claims.filter(([{ nodeId }, claim]) => claim?.isSettled && !isDraining(nodeId));
    return serving.length === 0 || serving.some(([, claim]) => claim?.place === place);
  }

  #tell(session: Session): void {
    session.send(CONTROL, PLACEMENT_PORT, encodeCbor([this.#own.place, this.#own.isSettled ? 1 : 0]));
  }
}
