import { type Bytes, hex } from "../../lib/bytes.ts";
import type { Path } from "../transport.ts";
import { agree, allowsPlain, FRESH_POSITIONS, pathEndOf } from "./agreement.ts";
import {
  type ClusterKeys,
  generateEphemeral,
  IV_BYTES,
  NONCE_BYTES,
  sha256,
  type TrafficSecrets,
} from "./cluster_keys.ts";
import {
  type Confirm,
  encodeCore,
  type Hello,
  type Refuse,
  type Reply,
  sealHandshake,
} from "./handshake_wire.ts";
import type { HandshakeLink, Initiator } from "./initiator.ts";
import type { LocalNode } from "./local_node.ts";

/**
 * A handshake that the peer has started. If the peer's hello comes by several paths, there is an entry for
 * each path.
 */
interface PeerAttempt {
  readonly id: string;
  readonly path: Path | undefined;
  /**
   * The keys that the peer uses. During a rotation of the cluster secret, they may differ from this node's
   * keys.
   */
  readonly keys: ClusterKeys;
  readonly hello: Hello;
  readonly helloCore: Bytes;
  /** This node's reply. Undefined until it has been computed. */
  answer: {
    readonly packet: Bytes;
    readonly reply: Reply;
    readonly transcript: Bytes;
    readonly secrets: TrafficSecrets;
  } | undefined;
  /** Whether this node is verifying a `confirm` message of this attempt. */
  confirming: boolean;
  /** Whether a handshake that this node started has completed since the hello arrived. */
  overtaken: boolean;
  /**
   * The id of an earlier session in which the peer did not answer pings. Stored so that `#isTaken()` does not
   * repeat the pings.
   */
  deadSessionId: string | undefined;
}

/**
 * Maximum number of handshake attempts stored per peer. A correct peer has one attempt at a time, but an
 * attacker can add more by replaying hellos. The limit is high so that replayed attempts do not easily evict
 * the real one.
 */
const ATTEMPTS_MAX = 32;

/** The side that answers a handshake: receives `hello`, sends `reply`, then verifies `confirm`. */
export class Responder {
  readonly #node: LocalNode;
  readonly #link: HandshakeLink;
  readonly #initiator: Initiator;
  /** The peer's attempts to connect, oldest first. */
  #attempts: readonly PeerAttempt[] = [];

  constructor(node: LocalNode, link: HandshakeLink, initiator: Initiator) {
    this.#node = node;
    this.#link = link;
    this.#initiator = initiator;
  }

  /** Drops all of the peer's handshake attempts, even those that this node is still verifying. */
  stop(): void {
    this.#attempts = [];
  }

  /**
   * Must be called when a handshake that this node started has completed. The peer has then abandoned its earlier
   * attempts, so their late `confirm` messages must replace neither the session nor its keys.
   */
  overtake(): void {
    for (const attempt of this.#attempts) attempt.overtaken = true;
  }

  async onHello(
    hello: Hello,
    helloCore: Bytes,
    keys: ClusterKeys,
    path: Path | undefined,
  ): Promise<void> {
    // If both nodes have started a handshake and this node wins the tie-break, this node resends its `hello`
    // on `path`. The peer may have missed the earlier `hello`.
    if (this.#initiator.winsOver(hello)) return this.#initiator.tryPath(path);
    const id = hex(hello.attempt);
    const known = this.#find(id, path);
    if (known !== undefined) {
      if (known.answer !== undefined) this.#send(known.answer.packet, path);
      return;
    }
    const attempt: PeerAttempt = {
      id,
      path,
      keys,
      hello,
      helloCore,
      answer: undefined,
      confirming: false,
      overtaken: false,
      deadSessionId: undefined,
    };
    this.#attempts = [...this.#attempts.slice(1 - ATTEMPTS_MAX), attempt];
    if (await this.#isTaken(attempt)) return await this.#refuse(attempt, "id-in-use");
    const ephemeral = await generateEphemeral();
    if (!this.#attempts.includes(attempt)) return;
    const { session } = this.#link;
    const resumed = session !== undefined && session.incarnation === hello.incarnation &&
      session.id === hello.resume?.sessionId;
    const reply: Reply = {
      kind: "reply",
      ...this.#node.introduce(this.#link.nodeId, hello.attempt, ephemeral.publicKey),
      nonce: this.#node.random.bytes(NONCE_BYTES),
      pathEnd: pathEndOf(path),
      plain: allowsPlain(this.#node.options.seal, this.#node.allPrivate, path),
      resumed,
      sessionId: resumed ? session.id : hex(this.#node.random.bytes(16)),
      received: resumed ? session.received : FRESH_POSITIONS,
    };
    const core = encodeCore(reply);
    const transcript = await sha256(helloCore, core);
    const secrets = await keys.trafficSecrets(ephemeral, hello.publicKey, transcript);
    const proof = await keys.prove("responder", transcript);
    const packet = await sealHandshake(keys, "reply", core, proof, this.#node.random.bytes(IV_BYTES));
    if (!this.#attempts.includes(attempt)) return;
    attempt.answer = { packet, reply, transcript, secrets };
    this.#send(packet, path);
  }

  async onConfirm(confirm: Confirm, core: Bytes, proof: Bytes, path: Path | undefined): Promise<void> {
    const attempt = this.#find(hex(confirm.attempt), path);
    if (attempt?.answer === undefined || attempt.confirming) return;
    attempt.confirming = true;
    const { keys, hello, answer } = attempt;
    const genuine = await keys.verify("initiator", await sha256(answer.transcript, core), proof);
    // Checks again, because another process with the peer's nodeId may have connected during this handshake.
    if (genuine && await this.#isTaken(attempt)) return await this.#refuse(attempt, "id-in-use");
    // If both nodes have sent a `confirm` message, they must agree on which of the two handshakes wins.
    const ownWins = this.#initiator.confirmed && this.#initiator.winsOver(hello);
    if (!genuine || ownWins || !this.#attempts.includes(attempt)) {
      attempt.confirming = false;
      return;
    }
    // Drops this attempt and all older ones, so that a late `confirm` message cannot replace the new session.
    this.#attempts = this.#attempts.slice(this.#attempts.indexOf(attempt) + 1).filter(({ id }) =>
      id !== attempt.id
    );
    const { reply, secrets } = answer;
    // Refuses instead of ignoring the `confirm`, so that a peer that still waits can retry at once.
    if (reply.resumed ? this.#link.session?.id !== reply.sessionId : attempt.overtaken) {
      return await this.#refuse(attempt, "session-unknown");
    }
    // Keeps the keys of this node's own handshake. Sends no refusal, because that could end the session.
    if (attempt.overtaken) return;
    this.#initiator.cancel();
    const agreement = agree("responder", hello, reply, confirm, secrets, path);
    this.#link.commit(agreement, this.#link.openSpace(agreement.space));
  }

  /**
   * Whether this node has a session with another incarnation of the peer, and that incarnation answers pings.
   */
  async #isTaken(attempt: PeerAttempt): Promise<boolean> {
    const { session } = this.#link;
    if (session === undefined || session.incarnation === attempt.hello.incarnation) return false;
    if (session.id === attempt.deadSessionId) return false;
    if (await session.answers()) return true;
    attempt.deadSessionId = session.id;
    return false;
  }

  async #refuse(attempt: PeerAttempt, reason: Refuse["reason"]): Promise<void> {
    this.#attempts = this.#attempts.filter((other) => other !== attempt);
    this.#node.logger.warn("refused a node", { peer: this.#link.nodeId, reason });
    if (reason === "id-in-use") this.#node.stats.refused[reason]++;
    const { keys, hello: { from, to, attempt: id }, helloCore, path } = attempt;
    const core = encodeCore({ kind: "refuse", from: to, to: from, attempt: id, reason });
    const proof = await keys.prove("refusal", await sha256(helloCore, core));
    this.#send(await sealHandshake(keys, "refuse", core, proof, this.#node.random.bytes(IV_BYTES)), path);
  }

  #find(id: string, path: Path | undefined): PeerAttempt | undefined {
    return this.#attempts.find((attempt) => attempt.id === id && attempt.path === path);
  }

  #send(packet: Bytes, path: Path | undefined): void {
    this.#node.send(this.#link.nodeId, packet, path);
  }
}
