import type { Addressee, Close, Subject, Watcher } from "../../delivery/bans/contract.ts";
import { sleep, type Timer } from "../../lib/clock.ts";
import { shown } from "../../lib/errors.ts";
import { CLOSE, EXPIRED } from "../../lib/net/close_codes.ts";
import type { Connection } from "../../lib/runtime/packages/yjs.ts";
import type { DocumentConnection } from "../../node/observe/contract.ts";
import type { Context } from "./context.ts";
import { type Reason, refusal } from "./reasons.ts";
import type { Access, Applicant, SignIn, SignInPayload } from "./sign_in.ts";

/** Timers do not notice when the system clock jumps, so an expiry is looked at after at most this many ms. */
const CLOCK_CHECK_MS = 60_000;
/** A page whose clock is behind takes its token for valid a little longer, so it is asked again. */
const EXPIRED_RETRIES = 10;
const EXPIRED_RETRY_MS = 500;
/** How Hocuspocus ends a document in `closeConnections()`. */
const RESET: Close = { code: 4205, reason: "Reset Connection" };
const REVOKED: Close = { code: CLOSE.normal, reason: "access-revoked" satisfies Reason };

/** The socket of a client, as the passes for its documents see it. An `address` names a document on that socket. */
export interface Visitor extends Applicant {
  /** See `RequestContext.network`. */
  readonly network: string | undefined;
  /** See `Outbox.hold`. What is held for a document that ends is dropped. */
  hold(): () => void;
  /** Whether the client can be asked for a new token. */
  readonly canRenew: boolean;
  /** Resolves with a new token, or with undefined if the client sends none in time. */
  renew(address: string): Promise<string | undefined>;
  /** Resolves with the state vector of a client that is signing in to a document, or with undefined if it sends none in time. */
  stateVectorFor(name: string): Promise<Uint8Array | undefined>;
  /** Closes the socket, so that the client comes back and signs in again. */
  sendAway(): void;
}

/** One client's right to one document. It lasts until a ban or its token ends it. */
export class Pass implements Watcher {
  readonly isCounted = true;
  readonly #context: Context;
  readonly #signIn: SignIn;
  readonly #visitor: Visitor;
  readonly #payload: SignInPayload;
  readonly #subject: Subject;
  /** The moment at which the client began to sign in. */
  readonly #startedAt: number;
  #access: Access;
  #connection!: Connection;
  #expiry: Timer | undefined;
  /** Set while the application is asked again. Never rejects. */
  #decision: Promise<void> | undefined;
  /** Whether `reauthorize()` was called since the latest question. */
  #isDue = false;
  #isRevoked = false;
  #isOpen = true;

  constructor(
    context: Context,
    signIn: SignIn,
    visitor: Visitor,
    { payload, access, startedAt }: { payload: SignInPayload; access: Access; startedAt: number },
  ) {
    this.#context = context;
    this.#signIn = signIn;
    this.#visitor = visitor;
    this.#payload = payload;
    this.#access = access;
    this.#startedAt = startedAt;
    this.#subject = { connectionId: visitor.id, userId: access.userId, document: payload.documentName };
  }

  get holder(): DocumentConnection {
    const { userId, isReadOnly } = this.#access;
    return { connectionId: this.#visitor.id, userId, nodeId: this.#context.cluster.nodeId, isReadOnly };
  }

  /** Must be called when the document is open for the client, before it gets anything. */
  begin(connection: Connection): void {
    const { list } = this.#context.cluster.node.bans;
    const unwatch = list.watch(this.#subject, this.#startedAt, this);
    this.#connection = connection;
    connection.onClose(() => {
      this.#isOpen = false;
      this.#expiry?.cancel();
      // Hocuspocus still applies the edits that wait for its hooks.
      void connection.waitForPendingMessages().then(unwatch, unwatch);
    });
    const missed = list.concerning(this.#subject, this.#startedAt).map(({ ban }) => ban);
    const close = missed.findLast((ban) => "code" in ban);
    if (close !== undefined) this.close(close);
    else if (missed.some((ban) => "reauthorize" in ban)) void this.reauthorize();
    else this.#awaitExpiry();
  }

  /** Resolves when a message of the client may be applied, and otherwise rejects. */
  async confirm(): Promise<void> {
    while (this.#decision !== undefined) await this.#decision;
    if (!this.#isRevoked) return;
    const message = `cannot edit the document ${
      shown(this.#payload.documentName)
    }: the client has lost its right`;
    throw refusal("access-revoked", "unauthorized", message);
  }

  /** The client returns after the same codes as the SDK. */
  close(ban: Addressee & Close): void {
    const isFinal = ban.code === CLOSE.normal ||
      (ban.code === CLOSE.unauthorized && ban.reason !== EXPIRED);
    this.#end("document" in ban ? RESET : isFinal ? REVOKED : undefined);
  }

  reauthorize(): Promise<void> | void {
    if (!this.#isOpen) this.#isRevoked = true;
    if (this.#isRevoked) return;
    this.#isDue = true;
    this.#decision ??= this.#decide();
    return this.#decision;
  }

  async #decide(): Promise<void> {
    const release = this.#visitor.hold();
    this.#expiry?.cancel();
    while (this.#isDue && !this.#isRevoked) {
      this.#isDue = false;
      await this.#askAgain();
    }
    if (this.#isOpen) this.#awaitExpiry();
    this.#decision = undefined;
    release();
  }

  async #askAgain(retries: number = EXPIRED_RETRIES): Promise<void> {
    const visitor = this.#visitor;
    const earlier = this.#access;
    if (earlier.isFromToken && !visitor.canRenew) return this.#end(undefined);
    const token = visitor.canRenew
      ? await visitor.renew(this.#connection.messageAddress)
      : this.#payload.token;
    if (token === undefined) return this.#end(undefined);
    try {
      const access = await this.#signIn.askAgain(visitor, { ...this.#payload, token });
      // Only a new sign-in tells the page of that.
      if (access.userId !== earlier.userId || access.isReadOnly !== earlier.isReadOnly) {
        return this.#end(undefined);
      }
      this.#access = access;
      Object.assign(this.#connection.context, access.context);
    } catch (thrown) {
      const { reason, hasExpired = false } = (thrown ?? {}) as { reason?: Reason; hasExpired?: boolean };
      if (hasExpired && retries > 0 && visitor.canRenew) {
        await sleep(this.#context.cluster.node.clock, EXPIRED_RETRY_MS);
        return this.#isRevoked ? undefined : await this.#askAgain(retries - 1);
      }
      this.#end(reason === "try-again-later" ? undefined : REVOKED);
    }
  }

  #awaitExpiry(): void {
    const { clock } = this.#context.cluster.node;
    const { expiresAt } = this.#access;
    if (expiresAt === Infinity) return;
    const leftMs = Math.max(Math.ceil(expiresAt - clock.wallTime()), 0);
    this.#expiry = leftMs > CLOCK_CHECK_MS
      ? clock.timer(CLOCK_CHECK_MS, () => this.#awaitExpiry())
      : clock.timer(leftMs, () => void this.reauthorize());
  }

  /** Ends the document for the client. Without `close`, the client comes back on a new socket. */
  #end(close: Close | undefined): void {
    this.#isRevoked = true;
    if (!this.#isOpen) return;
    if (close === undefined) this.#visitor.sendAway();
    this.#connection.close(close);
  }
}
