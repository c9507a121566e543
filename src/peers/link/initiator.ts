import { type Bytes, equalBytes } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { jittered } from "../../lib/random.ts";
import type { Path } from "../transport.ts";
import { agree, type Agreement, allowsPlain, FRESH_POSITIONS, isDirect } from "./agreement.ts";
import {
  type ClusterKeys,
  type Ephemeral,
  generateEphemeral,
  IV_BYTES,
  NONCE_BYTES,
  sha256,
} from "./cluster_keys.ts";
import {
  type Confirm,
  encodeCore,
  type Hello,
  type Refuse,
  type Reply,
  sealHandshake,
} from "./handshake_wire.ts";
import type { LocalNode } from "./local_node.ts";
import type { PacketSpace, PacketSpaceOptions } from "./packet_space.ts";
import type { LinkSession } from "./session.ts";

/** The subset of `PeerLink` that handshakes depend on. */
export interface HandshakeLink {
  /** The peer's nodeId. */
  readonly nodeId: string;
  readonly session: LinkSession | undefined;
  /**
   * The open paths whose other end says that it is the peer. `[undefined]` if the transport has no separate
   * paths.
   */
  readonly paths: readonly (Path | undefined)[];
  /** Those of `paths` on which this node asks for a handshake. */
  readonly wantedPaths: readonly (Path | undefined)[];
  openSpace(options: PacketSpaceOptions): PacketSpace;
  /** Ends the session, if there is one, because the peer with this `incarnation` does not have it. */
  disowned(incarnation: string): void;
  /** Starts or resumes the session. Called when both sides have proven their identity. */
  commit(agreement: Agreement, space: PacketSpace): void;
  /** Called when a handshake that this node started has failed. */
  failed(reason: "timeout" | Refuse["reason"]): void;
}

interface Attempt {
  readonly id: Bytes;
  deadline: number;
  hello: { readonly message: Hello; readonly core: Bytes; readonly ephemeral: Ephemeral } | undefined;
  /** The packet that is retransmitted until the peer answers: first `hello`, then `confirm`. */
  packet: Bytes | undefined;
  repeatMs: number;
  timer: Timer | undefined;
  replied: boolean;
  /** The path on which the peer's reply arrived. Before the reply, `hello` is sent on all paths. */
  path: Path | undefined;
  /** Set when this node accepts the `reply` and sends the `confirm` message. */
  agreed: { readonly agreement: Agreement; readonly space: PacketSpace } | undefined;
}

const REPEAT_FIRST_MS = 200;
const REPEAT_MAX_MS = 2_000;

/**
 * The side that starts a handshake: sends `hello`, waits for `reply`, then sends `confirm`. Runs at most one
 * attempt at a time.
 */
export class Initiator {
  readonly #node: LocalNode;
  readonly #keys: ClusterKeys;
  readonly #link: HandshakeLink;
  #attempt: Attempt | undefined;

  constructor(node: LocalNode, keys: ClusterKeys, link: HandshakeLink) {
    this.#node = node;
    this.#keys = keys;
    this.#link = link;
  }

  get busy(): boolean {
    return this.#attempt !== undefined;
  }

  /**
   * Whether this node has sent the `confirm` message and is waiting for the peer's first data packet, which
   * completes the handshake.
   */
  get confirmed(): boolean {
    return this.#attempt?.agreed !== undefined;
  }

  /**
   * Whether the current handshake depends on `path`. A handshake must finish on the path on which the peer
   * replied.
   */
  needs(path: Path | undefined): boolean {
    return this.#attempt?.replied === true && this.#attempt.path === path;
  }

  /**
   * Breaks the tie when both nodes start a handshake at once: returns true if this node's handshake wins.
   * Normally the lower nodeId wins. But this node loses if the peer has restarted since replying to this
   * node's handshake, because the peer can no longer complete that handshake.
   */
  winsOver(hello: Hello): boolean {
    if (this.#attempt === undefined || this.#node.nodeId > this.#link.nodeId) return false;
    const repliedAs = this.#attempt.agreed?.agreement.incarnation;
    return repliedAs === undefined || repliedAs === hello.incarnation;
  }

  /** Cancels the current attempt and starts a new one. */
  start(): void {
    this.cancel();
    const attempt: Attempt = {
      id: this.#node.random.bytes(NONCE_BYTES),
      deadline: this.#node.clock.now() + this.#node.options.peerTimeoutMs,
      hello: undefined,
      packet: undefined,
      repeatMs: REPEAT_FIRST_MS,
      timer: undefined,
      replied: false,
      path: undefined,
      agreed: undefined,
    };
    this.#attempt = attempt;
    void this.#sayHello(attempt);
  }

  cancel(): void {
    this.#attempt?.timer?.cancel();
    this.#attempt?.agreed?.space.close();
    this.#attempt = undefined;
  }

  /** Resends the current attempt's `hello` over `path`, unless the peer has already replied. */
  tryPath(path: Path | undefined): void {
    const attempt = this.#attempt;
    if (attempt?.packet !== undefined && !attempt.replied) this.#send(attempt.packet, path);
  }

  /**
   * Called when a packet arrives in `space`. If the current handshake created `space`, the packet proves that
   * the peer has accepted `confirm`. In that case, completes the handshake and returns the agreed parameters.
   * Otherwise returns undefined.
   */
  settle(space: PacketSpace): Agreement | undefined {
    const agreed = this.#attempt?.agreed;
    if (agreed?.space !== space) return undefined;
    this.#attempt?.timer?.cancel();
    this.#attempt = undefined;
    return agreed.agreement;
  }

  async onReply(reply: Reply, replyCore: Bytes, proof: Bytes, path: Path | undefined): Promise<void> {
    const attempt = this.#attempt;
    if (attempt?.hello === undefined || attempt.replied || !equalBytes(attempt.id, reply.attempt)) return;
    const { message: hello, core: helloCore, ephemeral } = attempt.hello;
    const transcript = await sha256(helloCore, replyCore);
    if (!await this.#keys.verify("responder", transcript, proof)) return;
    if (!isDirect(path, reply.pathEnd)) {
      this.#node.dropped("relayed");
      return path?.close("a third party relays this path");
    }
    // Two processes may have the same nodeId. Ignores a reply from the new process while the connected
    // process still answers pings.
    const known = this.#link.session;
    if (known !== undefined && known.incarnation !== reply.incarnation && await known.answers()) return;
    // Ignores the reply if the path on which it arrived has closed. The handshake continues on the remaining
    // paths.
    if (this.#attempt !== attempt || attempt.replied || !this.#link.paths.includes(path)) return;
    attempt.replied = true;
    attempt.path = path;
    const secrets = await this.#keys.trafficSecrets(ephemeral, reply.publicKey, transcript);
    if (this.#attempt !== attempt) return;
    const { session } = this.#link;
    if (reply.resumed && session?.id !== reply.sessionId) return this.start();
    // Ends the old session now, because the peer starts the new one as soon as it gets `confirm`. Otherwise both
    // nodes would be up, and this node would still use the peer's outdated claims.
    if (!reply.resumed) this.#link.disowned(reply.incarnation);
    const confirm: Confirm = {
      kind: "confirm",
      from: hello.from,
      to: hello.to,
      attempt: hello.attempt,
      plain: allowsPlain(this.#node.options.seal, this.#node.allPrivate, path),
      received: reply.resumed && session !== undefined ? session.received : FRESH_POSITIONS,
    };
    const core = encodeCore(confirm);
    const confirmProof = await this.#keys.prove("initiator", await sha256(transcript, core));
    const packet = await sealHandshake(
      this.#keys,
      "confirm",
      core,
      confirmProof,
      this.#node.random.bytes(IV_BYTES),
    );
    if (this.#attempt !== attempt) return;
    const agreement = agree("initiator", hello, reply, confirm, secrets, path);
    attempt.agreed = { agreement, space: this.#link.openSpace(agreement.space) };
    // The peer starts the session when it gets `confirm`. A timeout just after that would end the session again.
    attempt.deadline = this.#node.clock.now() + this.#node.options.peerTimeoutMs;
    attempt.repeatMs = REPEAT_FIRST_MS;
    this.#repeat(attempt, packet);
  }

  async onRefuse(refusal: Refuse, core: Bytes, proof: Bytes): Promise<void> {
    const attempt = this.#attempt;
    if (attempt?.hello === undefined || !equalBytes(attempt.id, refusal.attempt)) return;
    if (!await this.#keys.verify("refusal", await sha256(attempt.hello.core, core), proof)) return;
    if (this.#attempt !== attempt) return;
    this.cancel();
    this.#link.failed(refusal.reason);
  }

  async #sayHello(attempt: Attempt): Promise<void> {
    const ephemeral = await generateEphemeral();
    const { session } = this.#link;
    const message: Hello = {
      kind: "hello",
      ...this.#node.introduce(this.#link.nodeId, attempt.id, ephemeral.publicKey),
      resume: session && { sessionId: session.id, received: session.received },
    };
    const core = encodeCore(message);
    attempt.hello = { message, core, ephemeral };
    const packet = await sealHandshake(
      this.#keys,
      "hello",
      core,
      new Uint8Array(0),
      this.#node.random.bytes(IV_BYTES),
    );
    if (this.#attempt === attempt) this.#repeat(attempt, packet);
  }

  /**
   * Sends `packet` immediately, then retransmits it with backoff until the peer answers or the attempt times
   * out.
   */
  #repeat(attempt: Attempt, packet: Bytes): void {
    const { clock, random } = this.#node;
    attempt.packet = packet;
    for (const path of attempt.replied ? [attempt.path] : this.#link.wantedPaths) this.#send(packet, path);
    attempt.timer?.cancel();
    attempt.timer = clock.timer(jittered(random, attempt.repeatMs), () => {
      if (this.#attempt !== attempt) return;
      if (clock.now() >= attempt.deadline) {
        this.cancel();
        this.#link.failed("timeout");
        return;
      }
      attempt.repeatMs = Math.min(attempt.repeatMs * 2, REPEAT_MAX_MS);
      this.#repeat(attempt, packet);
    });
  }

  #send(packet: Bytes, path: Path | undefined): void {
    this.#node.send(this.#link.nodeId, packet, path);
  }
}
