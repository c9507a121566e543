import type { ClientSink } from "../../server/gateway/channel_uses.ts";
import { NOT_HANDLED } from "../../server/gateway/client.ts";
import { Backoff } from "../../lib/backoff.ts";
import { hex } from "../../lib/bytes.ts";
import { sleep } from "../../lib/clock.ts";
import { FlotillaError, hasCode, hasReason, reasonOf, shown } from "../../lib/errors.ts";
import { ACTOR_ERASED, CLOSE } from "../../lib/net/close_codes.ts";
import { errorOf } from "../../peers/rpc/errors.ts";
import { isForeignStore } from "../../store/log/refusals.ts";
import { HOLDS_TOO_MUCH } from "./budget.ts";
import { type Context, HOST_MS, knowsRepeats, laterVersion, lost } from "./context.ts";
import type { Caller, Locator } from "./locator.ts";
import type { Batch, Closing, Data, Hello, NumberedReply, Origin, Receipt } from "./peers.ts";

/** How many messages of a client are at the host at once, and about how many bytes. */
export const AT_HOST_MAX = 256;
const BATCH_BYTES = 1_048_576;
/** After its client has moved away, a node speaks for it this long, in ms. By then, the new node has reached the host. */
const MOVED_MS = 10_000;
const PAUSE_MS = { first: 10, max: 1_000 } as const;
const ERASED: Closing = [CLOSE.normal, ACTOR_ERASED];
const NO_SUCH_KIND: Closing = [CLOSE.notFound, "no node has this kind of actor"];
const KIND_IS_AWAY: Closing = [CLOSE.tryAgainLater, "no running node has the class of this actor"];
const TOO_OLD: Closing = [
  CLOSE.tryAgainLater,
  "the actor needs a higher version of its class than any node has",
];
const FOREIGN_STORE: Closing = [CLOSE.tryAgainLater, "the store of this node belongs to another cluster"];

/** A client of an actor that has connected to this node. */
export interface Arrival
  extends
    Caller,
    Pick<Hello, "connectionId" | "userId" | "address" | "info" | "url" | "headers" | "hasMoved"> {
  readonly key: string;
  readonly sink: Pick<ClientSink, "close" | "standing" | "isClosing">;
}

interface Waiting {
  data: Data;
  /** An `awaited` message is done when its handler has ended, and any other when it is taken. */
  readonly kind: "message" | "awaited" | "call";
  origin?: Origin | undefined;
  resolve(): void;
  reject(thrown: unknown): void;
}

/** Numbers the messages of one connection, and keeps each until the host has committed it. One batch is under way at a time. */
export class Attachment {
  readonly id: string;
  readonly arrival: Arrival;
  /** The node that has last answered. Undefined if the next batch must bring the hello. */
  host: string | undefined;
  readonly #context: Context;
  readonly #locator: Locator;
  readonly #over: () => void;
  readonly #caller: Caller;
  readonly #waiting: Waiting[] = [];
  /** The calls and the awaited messages without a reply, by their number. */
  #calls: Map<number, PromiseWithResolvers<string>> | undefined;
  /** The number of the first waiting message. */
  #first = 1;
  #wasAdmitted = false;
  /** The latest host that has asked for this connection by itself. */
  #fetchedBy: string | undefined;
  #end: Closing | undefined;
  #state: "open" | "moved" | "over" = "open";
  /** Whether a poke has come since the latest batch left. */
  #isPoked = false;
  #isSending = false;

  constructor(context: Context, locator: Locator, arrival: Arrival, over: () => void) {
    this.#context = context;
    this.#locator = locator;
    this.arrival = arrival;
    this.#over = over;
    const { holder, beforeCreating, hasMoved } = arrival;
    this.#caller = { holder, beforeCreating, mayRevive: () => this.#isWaiting && !hasMoved };
    this.id = hex(context.cluster.node.random.bytes(10));
  }

  /** Whether its client is here, and has had no host yet. */
  get #isWaiting(): boolean {
    return !this.#wasAdmitted && this.#state === "open" && this.#end === undefined;
  }

  /** Returns the hello for a host that starts, if that must know of this connection. */
  helloFor(host: string): Hello | undefined {
    if (!this.#wasAdmitted && !this.#isWaiting) return undefined;
    this.#fetchedBy = host;
    return this.hello;
  }

  /** Undefined while this node has no heartbeat. */
  get hello(): Hello | undefined {
    const { connectionId, userId, address, holder, info, url, headers, hasMoved } = this.arrival;
    const run = this.#context.cluster.node.leases.own;
    if (run === undefined) return undefined;
    return {
      id: this.id,
      connectionId,
      userId,
      address,
      holder,
      info,
      run,
      url,
      headers,
      hasMoved,
      wasAdmitted: this.#wasAdmitted,
    };
  }

  /** Resolves when the actor has taken the message, and its writes are kept. */
  send(data: Data): Promise<void> {
    if (this.#state === "over") return Promise.reject(NOT_HANDLED);
    return new Promise((resolve, reject) => {
      this.#waiting.push({ data, kind: "message", resolve, reject });
      this.#call();
    });
  }

  /** Resolves when `onMessage` has ended, and its writes are kept. Rejects with a `FlotillaError`. */
  sendAwaited(data: Data): Promise<string> {
    return this.#ask(data, "awaited", undefined);
  }

  /** Resolves with the reply to a call, once its writes are kept. Rejects with a `FlotillaError`. */
  call(data: Data, origin?: Origin): Promise<string> {
    return this.#ask(data, "call", origin);
  }

  #ask(data: Data, kind: "awaited" | "call", origin: Origin | undefined): Promise<string> {
    if (this.#state === "over") return Promise.reject(NOT_HANDLED);
    const reply = Promise.withResolvers<string>();
    this.#calls ??= new Map();
    this.#calls.set(this.#first + this.#waiting.length, reply);
    this.#waiting.push({ data, kind, origin, resolve: () => {}, reject: reply.reject });
    this.#call();
    return reply.promise;
  }

  replied([number, reply]: NumberedReply): void {
    const call = this.#calls?.get(number);
    this.#calls?.delete(number);
    if (typeof reply === "string") call?.resolve(reply);
    else call?.reject(errorOf(reply));
  }

  /** Closes the client without telling a host. */
  dismiss(): void {
    this.#giveUp(ERASED);
  }

  /** Makes sure that the actor has a host, and that the host knows this connection. */
  poke(): void {
    [this.host, this.#isPoked] = [undefined, true];
    this.#call();
  }

  closed(closing: Closing): void {
    if (this.#state !== "open") return;
    this.#end = closing;
    this.#call();
  }

  movedAway(): void {
    if (this.#state !== "open") return;
    this.#state = "moved";
    this.#context.clock.timer(MOVED_MS, () => {
      this.#end = [CLOSE.leaving, "the client has moved"];
      if (this.#wasAdmitted) this.#call();
      else this.#giveUp(this.#end);
    }).unref?.();
  }

  #call(): void {
    if (this.#isSending || !this.#hasWork) return;
    this.#isSending = true;
    this.#context.cluster.node.lifecycle.handling(this.#sendAll());
  }

  /** A late hello for a client that has moved away would replace that of its new node. */
  get #hasWork(): boolean {
    if (this.#state === "over") return false;
    return this.#waiting.length > 0 || this.#end !== undefined ||
      (this.host === undefined && this.#state === "open");
  }

  async #sendAll(): Promise<void> {
    const { clock, peers, cluster: { node } } = this.#context, { key } = this.arrival;
    for (let heardAt = clock.now(), pauses: Backoff | undefined; this.#hasWork;) {
      let why = "this node has lost touch with the store";
      try {
        const found = this.#locator.hostOf(key, this.#caller),
          host = typeof found === "string" ? found : await found;
        const { standing } = this.arrival.sink;
        if (standing?.decision !== undefined) await standing.decision;
        if (standing?.hasLostRights === true) this.#dropWaiting();
        if (!this.#hasWork) break;
        const batch = this.#batchFor(host);
        this.#isPoked = false;
        const receipt = batch && await peers.ask(host, "batch", batch);
        if (batch && receipt) {
          [heardAt, pauses, this.host] = [clock.now(), undefined, this.#isPoked ? undefined : host];
          this.#take(receipt, batch);
          continue;
        }
        if (receipt === null) why = "its host keeps changing";
      } catch (thrown) {
        why = reasonOf(thrown);
        const closing = await this.#closingAfter(thrown);
        if (closing !== undefined) return this.#giveUp(closing);
      }
      this.#locator.forget(key);
      this.host = undefined;
      if (clock.now() >= heardAt + HOST_MS) {
        node.logger.warn("closing a client whose actor has no host", { actor: shown(key), reason: why });
        return this.#giveUp([CLOSE.tryAgainLater, "the actor has no host"]);
      }
      await sleep(clock, (pauses ??= new Backoff(node.random, PAUSE_MS.first, PAUSE_MS.max)).next());
    }
    this.#isSending = false;
  }

  /** Resolves with undefined if another attempt may succeed. */
  async #closingAfter(thrown: unknown): Promise<Closing | undefined> {
    const { key } = this.arrival;
    const reason = reasonOf(thrown);
    // The SDK ends for an unknown kind, but must outlast a restart of the only node that has a known one.
    if (hasCode(thrown, "not-found")) return await this.#locator.exists(key) ? KIND_IS_AWAY : NO_SUCH_KIND;
    if (hasCode(thrown, "closed")) return ERASED;
    if (hasCode(thrown, "unauthorized")) return [CLOSE.tryAgainLater, reason];
    if (hasCode(thrown, "too-large")) return HOLDS_TOO_MUCH;
    if (hasCode(thrown, "not-running")) return [CLOSE.leaving, "the node has stopped"];
    if (isForeignStore(thrown)) return FOREIGN_STORE;
    if (!hasReason(thrown, "older-class")) return undefined;
    this.#context.cluster.node.logger.warn("closing a client whose actor has no host", {
      actor: shown(key),
      reason,
    });
    return TOO_OLD;
  }

  #batchFor(host: string): Batch | undefined {
    const { id, arrival: { key } } = this, first = this.#first, messages: Data[] = [];
    if (this.#wasAdmitted && this.#waiting.length === 0 && this.#end !== undefined) {
      return { key, id, first, messages, end: this.#end };
    }
    const hello = this.host === host ? undefined : this.hello;
    if (hello === undefined && this.host !== host) return undefined;
    // Messages follow only when the journal has the attachment. Otherwise a host could not tell a new one from a forgotten one.
    for (let bytes = 0; this.#wasAdmitted && bytes < BATCH_BYTES && messages.length < AT_HOST_MAX;) {
      const data = this.#waiting[messages.length]?.data;
      if (data === undefined) break;
      bytes += data.length;
      messages.push(data);
    }
    const batch = { key, id, hello, first, messages };
    return this.#calls === undefined ? batch : this.#withCalls(batch, host);
  }

  #withCalls(batch: Batch, host: string): Batch {
    const { key, id, hello, first } = batch;
    const sent = this.#waiting.slice(0, batch.messages.length);
    const numbersOf = (kind: Waiting["kind"]): number[] | undefined => {
      const numbers = sent.flatMap((each, at) => each.kind === kind ? first + at : []);
      return numbers.length > 0 ? numbers : undefined;
    };
    for (const [at, each] of sent.entries()) {
      if (each.origin?.[2] === undefined || knowsRepeats(this.#context, host)) continue;
      // That host would run the call again. An empty one keeps its number.
      this.#failCalls((number) => number === first + at);
      each.data = "";
      each.origin = undefined;
    }
    return {
      key,
      id,
      hello,
      first,
      messages: sent.map(({ data }) => data),
      calls: numbersOf("call"),
      origins: sent.map(({ origin }) => origin ?? null),
      awaited: numbersOf("awaited"),
      version: laterVersion(this.#context, key),
    };
  }

  #take(
    { handled, replies = [], pending, needsHello, close, isFinal }: Receipt,
    { end, awaited = [] }: Batch,
  ): void {
    if (this.#state === "over") return;
    this.#wasAdmitted = true;
    for (const reply of replies) this.replied(reply);
    for (const number of awaited) {
      if (number <= handled && pending?.includes(number) !== true) this.replied([number, ""]);
    }
    for (const { resolve } of this.#waiting.splice(0, Math.max(handled + 1 - this.#first, 0))) resolve();
    this.#first = Math.max(this.#first, handled + 1);
    // `handled` may be lower than before, because a call that has written nothing yet is in no record.
    this.#failCalls((number) => number < this.#first && pending?.includes(number) !== true);
    if (end !== undefined) return this.#giveUp(end);
    if (needsHello === true) this.poke();
    if (close === undefined) return;
    // A client that its node sends away misses messages, too. Another close would drop those that it is still sending.
    const isLeaving = isFinal !== true && this.arrival.sink.isClosing === true;
    if (this.#state === "open" && !isLeaving) this.arrival.sink.close(...close);
    if (isFinal === true) this.#dropWaiting();
  }

  #failCalls(isLost: (number: number) => boolean): void {
    for (const [number, { reject }] of this.#calls ?? []) {
      if (!isLost(number)) continue;
      this.#calls?.delete(number);
      reject(
        lost(this.arrival.key, "its instance has ended before it replied; the call may have taken effect"),
      );
    }
  }

  #dropWaiting(): void {
    for (const { reject } of this.#waiting.splice(0)) reject(NOT_HANDLED);
  }

  #giveUp(closing: Closing): void {
    if (this.#state === "open" && this.#end === undefined) this.arrival.sink.close(...closing);
    this.#state = "over";
    if (!this.#wasAdmitted && this.#fetchedBy !== undefined) {
      // That host would keep the connection, and stay awake for it.
      const batch = { key: this.arrival.key, id: this.id, first: this.#first, messages: [], end: closing };
      this.#context.peers.ask(this.#fetchedBy, "batch", batch).catch(() => {});
    }
    this.#dropWaiting();
    this.#failCalls(() => true);
    this.#over();
  }
}

/** The clients of actors that are connected to this node. */
export class Attachments {
  readonly #context: Context;
  readonly #locator: Locator;
  readonly #byId = new Map<string, Attachment>();
  /** By key, and then by connectionId. A client that has moved away and back has only its latest attachment here. */
  readonly #byActor = new Map<string, Map<string, Attachment>>();

  constructor(context: Context, locator: Locator) {
    this.#context = context;
    this.#locator = locator;
  }

  open(arrival: Arrival): Attachment {
    const { key, connectionId } = arrival;
    const ofActor = this.#byActor.get(key) ?? new Map<string, Attachment>();
    const attachment: Attachment = new Attachment(this.#context, this.#locator, arrival, () => {
      this.#byId.delete(attachment.id);
      if (ofActor.get(connectionId) !== attachment) return;
      ofActor.delete(connectionId);
      if (ofActor.size === 0) this.#byActor.delete(key);
    });
    this.#byId.set(attachment.id, attachment);
    this.#byActor.set(key, ofActor.set(connectionId, attachment));
    attachment.poke();
    return attachment;
  }

  /** See `Calls.fetch`. */
  fetch(key: string, host: string): Hello[] {
    if (this.#context.cluster.node.leases.own === undefined && this.#byActor.has(key)) {
      throw new FlotillaError(
        "unavailable",
        "cannot name the clients: this node has lost touch with the store",
      );
    }
    const attachments = [...this.#byActor.get(key)?.values() ?? []];
    return attachments.flatMap((attachment) => attachment.helloFor(host) ?? []);
  }

  replied(id: string, reply: NumberedReply): void {
    this.#byId.get(id)?.replied(reply);
  }

  /** See `Calls.dismiss`. */
  dismiss(key: string): void {
    for (const attachment of this.#byActor.get(key)?.values() ?? []) attachment.dismiss();
  }

  poke(ids: readonly string[]): void {
    for (const id of ids) this.#byId.get(id)?.poke();
  }

  /** Pokes those whose host is on a node, or all. */
  pokeAll(nodeId?: string): void {
    for (const attachment of this.#byId.values()) {
      if (attachment.host === (nodeId ?? attachment.host)) attachment.poke();
    }
  }
}
