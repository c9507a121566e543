/**
 * How nodes of different releases work together. Each node starts a session with a _greeting_, which lists its
 * capabilities. A node sends a new kind of frame only to peers that have named the capability for it, because an
 * unknown frame ends the session.
 *
 * The greeting is the first frame of the control lane. So a service knows a peer's capabilities as soon as it has
 * received any frame from that peer on this lane. A peer whose greeting lacks `REAUTHORIZE` is older than 0.6, and refused.
 */
import type { Bytes } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { asList, asText, asTuple } from "../../lib/codec/shape.ts";
import { PREFERS_CHACHA } from "./aead.ts";

/** Has a store of logs that understands `Slice.eraFloor`. */
export const ERA_FLOOR = "era-floor";
/** Knows deleted messages, and the commands that erase, evict, restore and serve consumers. Raft enables it with the logs. */
export const UPKEEP = "upkeep";
/** Knows `trim`, and appends with both `mediaType` and `replacesSettings`. Raft enables it with the logs. */
export const TRIM = "trim";
/** Tells the time of its store of logs, and understands `Slice.order`. */
export const STORE_TIME = "store-time";
/** Takes writes with `makesRoom` from its peers. */
export const MAKES_ROOM = "makes-room";
export const QUIET_LINKS = "quiet-links";
export const CHACHA = "chacha";
export const ORDERS = "orders";
export const REAUTHORIZE = "reauthorize";
export const DOCUMENT_DIGESTS = "document-digests";
/** Knows format 2 of actors, and their calls and changes. */
export const ACTORS_2 = "actors-2";
/** Knows format 3 of actors, and so the calls that are repeated. */
export const ACTORS_3 = "actors-3";
export const SAVE_VALUES = "save-values";
export const LULL = "lull";
export const LAST_WRITES = "last-writes";
export const EVENT_PROOFS = "event-proofs";
/** Takes the packets of detours, and passes them on. */
export const DETOURS = "detours";
/** Gives evidence that it has the store. */
export const EVIDENCE = "evidence";
/** Tells the keeper of the embedded store's time what its own clock says. */
export const OWN_TIME = "own-time";

/**
 * The capabilities of this release. Never rename or remove one, even if no code here asks for it: 0.6.0 does.
 * A name that begins with `raft:` must also be enabled by the leader before it is used
 * (raft/membership/capabilities.ts).
 * - `recover`: takes part in forming a cluster anew after its majority was lost.
 * - `move`: takes SDK clients over without loss, and has the ports `MOVES_PORT` and `BARRIER_PORT`.
 * - `patient-learner`: as a learner, waits twice as long for its leader, so that fewer heartbeats do.
 * - `member-state`: reads the `state` of a member, and when the member was updated.
 * - `quiet-links`: has the port `QUIET_PORT`, and reads the delay of an acknowledgement.
 * - `orders`: has the ports `BANS_PORT` and `BAN_AGES_PORT`.
 * - `reauthorize`: knows the orders of `reauthorize()`, and those that close a document.
 * - `document-digests`: notes in a sealed document's log that it has the document open.
 * - `save-values`: answers the request `saveValues` on `CHANNEL_LISTS_PORT`.
 * - `lull`: knows Raft's frames `lull` and `stir`, and waits for the rare heartbeats of an idle leader.
 * - `last-writes`: reads `hasLastWrites` in Raft's identities.
 * - `event-proofs`: adds a proof to a typed event that would not pass its schema again.
 * - `chacha`: opens packets of the type `PACKET.chacha`, and prefers them. Only on Deno.
 */
export const CAPABILITIES: readonly string[] = [
  "recover",
  "move",
  "patient-learner",
  "member-state",
  QUIET_LINKS,
  ORDERS,
  REAUTHORIZE,
  DOCUMENT_DIGESTS,
  ACTORS_2,
  SAVE_VALUES,
  LULL,
  LAST_WRITES,
  EVENT_PROOFS,
  DETOURS,
  EVIDENCE,
  OWN_TIME,
  ACTORS_3,
  ...PREFERS_CHACHA ? [CHACHA] : [],
];

const NAME_BYTES_MAX = 64;

export interface Greeting {
  readonly capabilities: Set<string>;
  /** Options that must be equal on all nodes, as text by name. A peer with another value causes a warning. */
  readonly settings: Map<string, string>;
}

export function encodeGreeting({ capabilities, settings }: Greeting): Bytes {
  return encodeCbor([[...capabilities], [...settings]]);
}

/** Decodes a greeting, and ignores the fields that later releases append. Throws `malformed`. */
export function decodeGreeting(bytes: Bytes): Greeting {
  const [capabilities, settings] = asList(decodeCbor(bytes), "a greeting");
  return {
    capabilities: new Set(
      asList(capabilities, "capabilities").map((name) => asText(name, NAME_BYTES_MAX, "a capability")),
    ),
    settings: new Map(asList(settings, "settings").map(asSetting)),
  };
}

function asSetting(setting: unknown): [string, string] {
  const [name, value] = asTuple(setting, 2, "a setting");
  return [asText(name, NAME_BYTES_MAX, "the name of a setting"), String(value)];
}
