/**
 * Sends one message to many connections at once. Each node gets the message once, in one frame, and passes it
 * to those of its connections that belong to the audience.
 *
 * The MESSAGES lane carries publications; the CONTROL lane carries answers. Numbers are varints.
 *
 *   publication   1 if the payload is text, else 0 | number | remainingMs | audience | except
 *                 | length of the head | head | payload
 *   answer        number | how many connections the message was passed to
 *                 | 1 if the node has dropped the message for an open connection, else 0
 *
 * The head is that of `protocol/relayed.ts`. Each node encodes the publication once for each protocol of its clients.
 */
import { asText } from "../../lib/codec/peer_text.ts";
import type { Joined } from "../../peers/rpc/contract.ts";
import { encodePublicationHead } from "../../protocol/relayed.ts";
import type { MessageInfo } from "../../protocol/values.ts";
import { type Bytes, compactBytes, getUint48, unhex } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Fence } from "../../lib/fence.ts";
import { isPromise } from "../../lib/is_promise.ts";
import { CONNECTION_ID_BYTES_MAX } from "../../lib/limits.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { allocate, slabJoin, slabUtf8 } from "../../lib/slab.ts";
import {
  CONTROL,
  type DownReason,
  type Lane,
  type Links,
  type LinkService,
  MESSAGES,
  type Session,
} from "../../peers/link/contract.ts";
import { type Frame, FrameQueue } from "../../peers/link/frame_queue.ts";
import { PUBLISHER_PORT } from "../../peers/link/ports.ts";
import { deliveryOf } from "./checks.ts";
import type { Published, PublishOptions, RouterOptions } from "./contract.ts";
import type { Delivery } from "./delivery.ts";
import { Copies, FanOut, type FanOutContext, type ResolvedAddress, UNCONFIRMED } from "./fan_out.ts";
import {
  answerAll,
  PendingPublication,
  PendingPublications,
  type Unanswered,
} from "./pending_publications.ts";

/** The audience of a broadcast: all connections of a node. */
export const EVERYONE = "";
/** The longest name of an audience, in bytes of UTF-8. */
const AUDIENCE_BYTES_MAX = 512;
const HEAD_BYTES_MAX = 2_048;
/** The maximum number of unanswered publications per node. Further ones are sent without waiting for an answer. */
const UNANSWERED_MAX = 10_000;
/** Behind so many bytes, a frame may wait for long, so it must not keep its slab in memory. */
const CONGESTED_BYTES = 262_144;
const NOBODY: Published = { connections: 0, unknown: 0 };

/** The sender of a publication: a local connection, or this node itself. */
export type Sender = Pick<MessageInfo, "connectionId" | "userId">;

const SERVER: Sender = { connectionId: null, userId: null };

/** The recipients and the sender of a message. */
export interface Address {
  readonly audience: string;
  /** The id of a connection that does not get the message. */
  readonly except?: string | undefined;
  /**
   * The channel on which SDK clients receive the message. If omitted, they receive it outside any channel.
   */
  readonly channel?: string;
  /** The sender of the message. Default: this node itself. */
  readonly sender?: Sender | undefined;
  readonly isEphemeral?: boolean;
  /** For the value of a channel with `latest`: called when it is sent, instead of `Reach.sending`. Returns its head. */
  readonly headOfValue?: (payload: Bytes, isText: boolean) => Bytes;
}

export interface PublisherContext extends FanOutContext {
  readonly links: Pick<Links, "nodeId" | "incarnation" | "register">;
  readonly options: Pick<RouterOptions, "deliveryTimeoutMs" | "messageBytesMax" | "waitingBytesMax">;
  /** Resolves when this node has discovered its peers. Publications wait for it. */
  readonly joined: Joined;
  /** Publications wait for it, so that none overtakes a ban. */
  readonly fence: Pick<Fence, "turn">;
  /** See `Directory.countUnreached`. */
  readonly countUnreached: () => number;
}

/** Says which nodes get a publication. */
export interface Reach {
  /** Returns a promise if the nodes must be looked up first. It never rejects, and resolves with the reach to use. */
  find?(audience: string): Promise<Reach> | undefined;
  nodesOf(audience: string): readonly string[];
  /** Counts the other nodes that may have subscribers. They get no copy, because their links are congested. */
  countBehind?(except: readonly string[]): number;
  /** Called for each publication that is sent, in order. */
  sending?(address: Address, payload: Uint8Array, isText: boolean): void;
}

interface Peer {
  readonly frames: FrameQueue;
  readonly unanswered: Unanswered;
  /** A publication does not wait for a peer that is suspected to be down. */
  isSuspect: boolean;
}

export class Publisher implements LinkService {
  readonly #context: PublisherContext;
  readonly #pending: PendingPublications;
  /** By nodeId. */
  readonly #peers = new Map<string, Peer>();
  readonly #writer = new ByteWriter();
  readonly #fanOut: FanOut;
  readonly #origin: number;
  #lastNumber = 0;
  /** How many times this node has lost a peer that may still be running. */
  #losses = 0;
  /** How many publications wait for their nodes or behind one that does, and the turn of the last of them. */
  #finding = 0;
  #lastTurn: Promise<Reach> | undefined;
  #stopped = false;

  /** Registers the publisher with the links. Must run before the links start. */
  constructor(context: PublisherContext) {
    this.#context = context;
    this.#pending = new PendingPublications(context.clock);
    this.#fanOut = new FanOut(context);
    this.#origin = getUint48(unhex(context.links.incarnation), 0);
    context.links.register(PUBLISHER_PORT, this);
  }

  /**
   * Sends a message to all connections of an audience on the nodes that `reach` names. Does not wait until the
   * clients have read it. Publications from this node to one connection arrive in the order of the calls. The
   * application may change `data` after the call.
   *
   * @throws FlotillaError `invalid-option`, `too-large`, `timeout`, `aborted` or `not-running`
   */
  async publish(
    address: Address,
    data: string | Uint8Array,
    reach: Reach,
    options: PublishOptions = {},
  ): Promise<Published> {
    const message = this.#message(data, options);
    // Copies the payload once for all nodes, because the application may modify `data` after the call.
    const payload = typeof data === "string" && message.text
      ? slabUtf8(data)
      : new Uint8Array(message.payload);
    const earlierLosses = this.#losses;
    const { turn } = this.#context.fence;
    message.remainingMs = await this.#context.joined(options) ?? message.remainingMs;
    const found = turn === undefined ? reach.find?.(address.audience) : findAfter(turn, reach, address);
    // Clients drop a publication whose number is lower than an earlier one's, so none may overtake.
    if (found !== undefined || this.#finding > 0) {
      const since = this.#context.clock.now(), known = found ?? reach;
      this.#finding++;
      reach = await (this.#lastTurn = this.#lastTurn?.then(() => known) ?? Promise.resolve(known));
      if (--this.#finding === 0) this.#lastTurn = undefined;
      message.remainingMs = Math.max(message.remainingMs - (this.#context.clock.now() - since), 1);
    }
    this.#checkWanted(options.signal);
    const head = address.headOfValue?.(payload, message.text);
    if (head === undefined) reach.sending?.(address, payload, message.text);
    const publication = new PendingPublication(++this.#lastNumber), nodeIds = reach.nodesOf(address.audience);
    // A peer that was lost while this node was joining may have subscribers, but `reach` no longer names it.
    const missing = Math.max(this.#losses - earlierLosses, this.#context.countUnreached());
    publication.unknown = missing + (reach.countBehind?.(nodeIds) ?? 0);
    if (nodeIds.length > 0) this.#send(publication, address, message, payload, nodeIds, head);
    if (publication.open > 0) {
      await this.#pending.answers(
        publication,
        this.#context.clock.now() + message.remainingMs,
        options.signal,
      );
    }
    const pause = this.#fanOut.pause();
    if (pause !== undefined) await pause;
    return { connections: publication.connections, unknown: publication.unknown };
  }

  /** Whether publications have not been sent yet, because their nodes are being looked up. */
  get isFinding(): boolean {
    return this.#finding > 0;
  }

  /**
   * Stops waiting for the answers of other nodes. Later calls are rejected with `not-running`. Idempotent.
   */
  stop(): void {
    this.#stopped = true;
    this.#pending.stop();
    this.#fanOut.stop();
  }

  #message(data: string | Uint8Array, options: PublishOptions): Delivery {
    const { clock, options: defaults } = this.#context;
    const message = deliveryOf(data, options, clock, defaults);
    this.#checkWanted(options.signal);
    const { messageBytesMax } = defaults;
    if (message.isLongerThan(messageBytesMax)) {
      throw refusal("too-large", `it has ${message.bytes} bytes, and messageBytesMax is ${messageBytesMax}`);
    }
    return message;
  }

  #send(
    publication: PendingPublication,
    { audience, except = "", channel = "", sender = SERVER, isEphemeral }: Address,
    message: Delivery,
    payload: Bytes,
    nodeIds: readonly string[],
    head: Bytes | undefined,
  ): void {
    const { links, clock } = this.#context, { number } = publication;
    const sent = { connectionId: sender.connectionId, userId: sender.userId, time: clock.wallTime() };
    const info: MessageInfo = isEphemeral ? { ...sent, ephemeral: true } : sent;
    head ??= encodePublicationHead({ origin: this.#origin, number, channel, info }, message.text);
    const to = { audience, except, head };
    let frame: Frame | undefined, isOwn = false;
    for (const nodeId of nodeIds) {
      if (nodeId === links.nodeId) isOwn = true;
      else this.#ask(nodeId, publication, frame ??= { head: this.#frameHead(number, to, message), payload });
    }
    if (!isOwn) return;
    const kept = this.#fanOut.isQueueing ? compactBytes(payload) : payload;
    const copies = new Copies(message.text ? message.data : kept, kept.byteLength, joiner(head, kept), to);
    const result = this.#fanOut.passOn(copies, message.remainingMs);
    if (!isPromise(result)) return publication.add(result);
    publication.open++;
    void result.then((known) => publication.answered(known));
  }

  #checkWanted(signal: AbortSignal | undefined): void {
    if (this.#stopped) throw refusal("not-running", "this node has stopped");
    if (signal?.aborted === true) throw refusal("aborted", "the caller's signal has fired");
  }

  // --- To other nodes ---

  #frameHead(
    number: number,
    { audience, except, head }: ResolvedAddress,
    { text, remainingMs }: Delivery,
  ): Bytes {
    this.#writer.byte(text ? 1 : 0);
    this.#writer.varint(number);
    this.#writer.varint(Math.ceil(remainingMs));
    this.#writer.text(audience);
    this.#writer.text(except);
    this.#writer.bytes(head);
    return this.#writer.take(allocate);
  }

  /**
   * Sends a publication to a node. A timeout does not remove it from the queue, because the node's clients would
   * never learn that they missed it.
   */
  #ask(nodeId: string, publication: PendingPublication, frame: Frame): void {
    const peer = this.#peers.get(nodeId);
    if (peer === undefined || !peer.frames.session.live) return publication.add(UNCONFIRMED);
    const isCongested = peer.frames.session.pendingBytes(MESSAGES) > CONGESTED_BYTES;
    const isSent = peer.frames.send(
      isCongested ? { head: compactBytes(frame.head), payload: compactBytes(frame.payload) } : frame,
    );
    if (isSent && !peer.isSuspect && peer.unanswered.size < UNANSWERED_MAX) publication.ask(peer.unanswered);
    else publication.add(UNCONFIRMED);
  }

  #peerOf(session: Session): Peer | undefined {
    const peer = this.#peers.get(session.nodeId);
    return peer?.frames.session === session ? peer : undefined;
  }

  // --- The interface `LinkService` ---

  up(session: Session): void {
    const { waitingBytesMax } = this.#context.options;
    const frames = new FrameQueue(session, PUBLISHER_PORT, waitingBytesMax);
    this.#peers.set(session.nodeId, { frames, unanswered: new Map(), isSuspect: false });
  }

  /** Handles a frame from a peer. Throws `malformed` if the frame is invalid. */
  frame(session: Session, lane: Lane, frame: Bytes): void {
    if (lane === CONTROL) {
      const reader = new ByteReader(frame, "the answer to a publication");
      const [number, connections, unknown] = [reader.varint(), reader.varint(), reader.varint()];
      reader.end();
      const unanswered = this.#peerOf(session)?.unanswered, publication = unanswered?.get(number);
      unanswered?.delete(number);
      return publication?.answered({ connections, unknown });
    }
    // `frame` may be a view of a much larger packet. If the publication has to wait, a copy lets that packet
    // be freed.
    const payload = this.#fanOut.isQueueing ? compactBytes(frame) : frame;
    const reader = new ByteReader(payload, "a publication");
    const form = reader.byte();
    if (lane !== MESSAGES || form > 1) throw reader.malformed(`has the form ${form} on lane ${lane}`);
    const [number, remainingMs] = [reader.varint(), reader.varint()];
    const audience = reader.text(AUDIENCE_BYTES_MAX, 0);
    const except = reader.text(CONNECTION_ID_BYTES_MAX, 0);
    const head = reader.bytes(HEAD_BYTES_MAX) as Bytes;
    const bytes = reader.rest() as Bytes, { byteLength } = bytes;
    const data = form === 1 ? asText(bytes, "a text message") : bytes;
    const framed = (): Bytes => payload.subarray(payload.byteLength - byteLength - head.byteLength);
    const copies = new Copies(data, byteLength, framed, { audience, except, head });
    const isTooLong = byteLength > this.#context.options.messageBytesMax;
    this.#answer(session, number, isTooLong ? UNCONFIRMED : this.#fanOut.passOn(copies, remainingMs));
  }

  #answer(session: Session, number: number, result: Published | Promise<Published>): void {
    if (isPromise(result)) return void result.then((known) => this.#answer(session, number, known));
    this.#writer.varint(number);
    this.#writer.varint(result.connections);
    this.#writer.varint(result.unknown);
    session.send(CONTROL, PUBLISHER_PORT, this.#writer.take(allocate));
  }

  writable(session: Session, lane: Lane): void {
    if (lane === MESSAGES) this.#peers.get(session.nodeId)?.frames.writable();
  }

  /**
   * Stops waiting for answers from a peer that is suspected of having failed. The peer may still deliver the
   * publications.
   */
  suspect(session: Session, suspected: boolean): void {
    const peer = this.#peerOf(session);
    if (peer === undefined) return;
    peer.isSuspect = suspected;
    if (suspected) answerAll(peer.unanswered, UNCONFIRMED);
  }

  down(session: Session, reason: DownReason): void {
    if (reason !== "left" && reason !== "restarted") this.#losses++;
    const peer = this.#peerOf(session);
    if (peer === undefined) return;
    this.#peers.delete(session.nodeId);
    // A node closes all its clients before it leaves. So the publications that it has not answered had no
    // recipients there.
    const hasAllAnswers = reason === "left" && !session.cutLanes.includes(CONTROL);
    answerAll(peer.unanswered, hasAllAnswers ? NOBODY : UNCONFIRMED);
  }
}

async function findAfter(turn: Promise<void>, reach: Reach, { audience }: Address): Promise<Reach> {
  await turn;
  return await reach.find?.(audience) ?? reach;
}

function joiner(head: Bytes, payload: Bytes): () => Bytes {
  return () => slabJoin(head, payload);
}

function refusal(code: "not-running" | "aborted" | "too-large", why: string): FlotillaError {
  return new FlotillaError(code, `cannot send a message to many connections: ${why}`);
}
