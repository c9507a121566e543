import { type Bytes, setUint32 } from "../../lib/bytes.ts";
import type { Path } from "../transport.ts";
import type { ClusterKeys } from "./cluster_keys.ts";
import type { RefusalReason } from "./contract.ts";
import { openHandshake, type Signed } from "./handshake_wire.ts";
import type { LocalNode } from "./local_node.ts";
import { PACKET, PROTOCOL_VERSION } from "./packet.ts";
import { RateLimit, type RateLimitOptions, RateLimits } from "../../lib/load/rate_limit.ts";

/** The reasons for a refusal. A packet contains the index of the reason, so add new reasons at the end. */
const REFUSALS: readonly RefusalReason[] = ["wrong-secret", "wrong-cluster", "wrong-version", "id-in-use"];

const DECRYPTIONS: RateLimitOptions = { burst: 512, perSecond: 1_024 };
const PATH_DECRYPTIONS: RateLimitOptions = { burst: 32, perSecond: 8 };
const RESETS: RateLimitOptions = { burst: 4, perSecond: 2 };

/**
 * Limits how much work unauthenticated senders can cause. Also sends the `reset` and `refuse` packets that
 * answer these senders. An incoming `refuse` packet is only logged, since anybody could have forged it.
 */
export class Gate {
  readonly #node: LocalNode;
  readonly #keys: readonly ClusterKeys[];
  /**
   * Rate limits on decrypting handshake packets. Each authenticated peer has its own limit. Unauthenticated
   * senders are limited per path (see `#paths`), or share one limit if the transport has no paths.
   */
  readonly #peerDecryptions = new RateLimits(DECRYPTIONS, 4_096);
  readonly #otherDecryptions = new RateLimit(DECRYPTIONS);
  /**
   * The rate limits for unauthenticated senders, by path. If all paths shared one limit, a flood on one path
   * would block the handshakes on all other paths. The total rate is bounded too, because the transport
   * limits the number of unauthenticated paths.
   */
  readonly #paths = new WeakMap<Path, { readonly decryptions: RateLimit; readonly resets: RateLimit }>();
  /**
   * Limits how many `hello` messages this node answers, because each answer costs a key exchange. Each
   * incarnation of a peer has its own limit, so an attacker cannot lock out the current incarnation by
   * replaying messages from earlier ones.
   */
  readonly #hellos = new RateLimits({ burst: 32, perSecond: 16 }, 4_096);
  /** Limits how many handshakes this node starts with nodes that have not authenticated themselves. */
  readonly #newcomers = new RateLimit({ burst: 256, perSecond: 32 });
  readonly #resets = new RateLimits(RESETS, 4_096);

  /** `keys` are all the cluster keys that this node accepts. */
  constructor(node: LocalNode, keys: readonly ClusterKeys[]) {
    this.#node = node;
    this.#keys = keys;
  }

  /** Whether this node may now start a handshake with a node that it has not met before. */
  admitsNewcomer(): boolean {
    return this.#within(this.#newcomers);
  }

  /**
   * Decrypts a handshake message from node `from`. Returns undefined if the message is dropped. Refuses a
   * sender with another secret, cluster name or protocol version. `known` is true if `from` has already
   * proven its identity on this path.
   */
  async open(
    from: string,
    packet: Bytes,
    path: Path | undefined,
    known: boolean,
  ): Promise<Signed | undefined> {
    const decryptions = known
      ? this.#peerDecryptions.of(from)
      : path === undefined
      ? this.#otherDecryptions
      : this.#limitsOf(path).decryptions;
    if (!this.#within(decryptions)) return undefined;
    const opened = await openHandshake(this.#keys, packet);
    if (typeof opened === "string") {
      this.#refuse(from, opened, packet[1], path);
      return undefined;
    }
    const { message } = opened;
    if (message.from !== from) return undefined;
    if (message.kind !== "hello") return opened;
    return this.#within(this.#hellos.of(`${from} ${message.incarnation}`)) ? opened : undefined;
  }

  /**
   * Answers a data packet whose tag identifies none of this node's sessions. The answer is a `reset` packet,
   * which asks node `from` to start a new handshake.
   */
  unknownTag(from: string, tag: number, path: Path | undefined): void {
    const limit = path === undefined ? this.#resets.of(from) : this.#limitsOf(path).resets;
    if (!limit.allows(this.#node.clock.now())) return;
    const reset = new Uint8Array(5);
    reset[0] = PACKET.reset;
    setUint32(reset, 1, tag);
    this.#node.send(from, reset, path);
  }

  /** Logs that the node `from` has refused to connect with this node, and why. Returns the reason. */
  refusedBy(from: string, packet: Bytes): RefusalReason | undefined {
    const reason = REFUSALS[packet[2] ?? REFUSALS.length];
    if (packet.byteLength !== 3 || reason === undefined) this.#node.dropped("malformed");
    else this.#warn("refused by a node", from, reason, packet[1]);
    return reason;
  }

  #limitsOf(path: Path): { readonly decryptions: RateLimit; readonly resets: RateLimit } {
    let limits = this.#paths.get(path);
    if (limits === undefined) {
      limits = { decryptions: new RateLimit(PATH_DECRYPTIONS), resets: new RateLimit(RESETS) };
      this.#paths.set(path, limits);
    }
    return limits;
  }

  #within(limit: RateLimit): boolean {
    if (limit.allows(this.#node.clock.now())) return true;
    this.#node.dropped("flood");
    return false;
  }

  #refuse(from: string, reason: RefusalReason, version: number | undefined, path: Path | undefined): void {
    this.#node.stats.refused[reason]++;
    this.#warn("refused a node", from, reason, version);
    this.#node.send(from, Uint8Array.of(PACKET.refuse, PROTOCOL_VERSION, REFUSALS.indexOf(reason)), path);
  }

  #warn(message: string, peer: string, reason: RefusalReason, itsVersion: number | undefined): void {
    this.#node.logger.warn(message, { peer, reason, itsVersion, ourVersion: PROTOCOL_VERSION });
  }
}
