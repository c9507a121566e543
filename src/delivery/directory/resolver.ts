import type { Circles } from "../../peers/circle/circles.ts";
import type { ConnectionDetails } from "../connection/sink.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { NONE } from "../../lib/collections/id_index.ts";
import { isConnectionId } from "../../lib/ids.ts";
import { onAbort } from "../../lib/on_abort.ts";
import { CONTROL, type Session } from "../../peers/link/contract.ts";
import { DIRECTORY_PORT } from "../../peers/link/ports.ts";
import { Requests } from "../../peers/link/requests.ts";
import type { Claims } from "../../peers/replica/claims.ts";
import type { Replication } from "../../peers/replica/replication.ts";
import type { Description, DirectoryStats, Route } from "./contract.ts";
import { routeName } from "./ids.ts";
import { type DirectoryOptions, QUESTIONS_MAX } from "./options.ts";
import type { OwnConnections } from "./own_connections.ts";
import { Questions } from "./questions.ts";
import { type DirectoryFrame, encodeFrame } from "./wire.ts";

/**
 * Looks up connections. If a connection is not in the local table, asks the peers who owns it. Fetches a
 * connection's details from the owner, because details are not replicated.
 */
export class Resolver {
  readonly #clock: Clock;
  readonly #options: DirectoryOptions;
  readonly #claims: Claims;
  readonly #own: OwnConnections;
  readonly #replication: Replication;
  readonly #questions: Questions;
  readonly #circles: Circles | undefined;
  /**
   * Pending requests to other nodes for a connection's details. The answer is undefined if the owner no
   * longer has the connection.
   */
  readonly #requests: Requests<ConnectionDetails | undefined>;

  constructor(
    clock: Clock,
    options: DirectoryOptions,
    claims: Claims,
    own: OwnConnections,
    replication: Replication,
    stats: DirectoryStats,
    circles?: Circles,
  ) {
    this.#circles = circles;
    this.#clock = clock;
    this.#options = options;
    this.#claims = claims;
    this.#own = own;
    this.#replication = replication;
    this.#questions = new Questions(clock, options, stats);
    this.#requests = new Requests(clock, QUESTIONS_MAX);
    claims.onChange(({ id: connectionId }) => {
      if (!this.#questions.idle && claims.table.winner(connectionId) !== NONE) {
        this.#questions.known(connectionId);
      }
    });
  }

  /** Whether this node is still connecting to its peers after startup. See `Directory.joining`. */
  get joining(): boolean {
    return this.#questions.joining;
  }

  set joining(value: boolean) {
    this.#questions.joining = value;
  }

  /** See `Directory.lookup`. */
  lookup(connectionId: string): Route | undefined {
    const { table, self } = this.#claims;
    const slot = table.winner(connectionId);
    if (slot === NONE) return undefined;
    const owner = table.ownerAt(slot);
    if (owner !== self) this.#circles?.touch(routeName(connectionId));
    return {
      nodeId: owner.nodeId,
      handle: table.handleAt(slot),
      stamp: table.stampAt(slot),
      local: owner === self,
    };
  }

  /** See `Directory.resolve`. */
  async resolve(connectionId: string, signal?: AbortSignal): Promise<Route | undefined> {
    const sought = this.#seek(connectionId);
    if (sought !== undefined) await untilAborted(sought, signal);
    const route = this.lookup(connectionId);
    const mayAsk = this.#options.unknownConnection === "ask" || this.joining;
    if (route !== undefined || !mayAsk) return route;
    if (!isConnectionId(connectionId) || this.#questions.isMissing(connectionId)) return undefined;
    await this.#questions.ask(connectionId, this.#replication.sessions(), ask, signal);
    return this.lookup(connectionId);
  }

  /** See `Directory.search`. */
  async search(connectionId: string): Promise<string[]> {
    if (!isConnectionId(connectionId)) return [];
    const sought = this.#seek(connectionId);
    if (sought !== undefined) {
      // A silent peer must be reported before it is declared down.
      const { promise: late, resolve } = Promise.withResolvers<void>();
      const timer = this.#clock.timer(this.#options.askTimeoutMs, resolve);
      await Promise.race([sought, late]);
      timer.cancel();
      if (this.lookup(connectionId) !== undefined) return [];
    }
    // A peer may have answered a pending question before the connection opened. So asks again unless that
    // question finds the connection.
    if (this.#questions.isPending(connectionId)) {
      await this.#questions.ask(connectionId, this.#replication.sessions(), ask);
      if (this.lookup(connectionId) !== undefined) return [];
    }
    const silent = await this.#questions.ask(connectionId, this.#replication.sessions(), ask);
    if (silent !== undefined) return silent.map(({ nodeId }) => nodeId);
    const why = `${QUESTIONS_MAX} searches are in progress; try again later`;
    throw new FlotillaError("backpressure", `cannot search for connection ${shown(connectionId)}: ${why}`);
  }

  /** Looks for an unknown connection in the index. One that was registered just now may not be there yet. */
  #seek(connectionId: string): Promise<unknown> | undefined {
    if (this.#circles === undefined || !isConnectionId(connectionId)) return undefined;
    return this.lookup(connectionId) === undefined ? this.#circles.seek(routeName(connectionId)) : undefined;
  }

  /** See `Directory.describe`. */
  async describe(
    connectionId: string,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<Description | undefined> {
    let denied = 0;
    for (;;) {
      const route = await this.resolve(connectionId, signal);
      // `denied` is the timestamp of the last route whose node did not have the connection. Trying only newer
      // routes prevents an endless loop.
      if (route === undefined || route.stamp <= denied) return undefined;
      const { nodeId } = route;
      const own = route.local ? this.#own.get(connectionId) : undefined;
      if (own !== undefined) return { nodeId, details: own.details };
      const session = this.#ownerSession(connectionId);
      if (session === undefined) return undefined;
      const details = await this.#requests.ask(
        session,
        `get the details of connection ${shown(connectionId)} from node ${shown(nodeId)}`,
        (question) => {
          send(session, { kind: "describe", question, id: connectionId });
        },
        timeoutMs,
        signal,
      );
      if (details !== undefined) return { nodeId, details };
      denied = route.stamp;
    }
  }

  /** Answers a peer's question, or applies a peer's answer. */
  apply(session: Session, frame: DirectoryFrame): void {
    if (frame.kind === "ask") {
      // The answer may contain a claim, which the peer stores in its copy of the table. Send the pending
      // table changes first, so that the peer gets these older changes before the claim.
      this.#replication.flush();
      const route = this.lookup(frame.id);
      const claim = route?.local ? { handle: route.handle, stamp: route.stamp } : undefined;
      send(session, { kind: "answer", question: frame.question, claim });
    } else if (frame.kind === "answer") {
      const id = this.#questions.expects(session, frame.question);
      if (id === undefined) return;
      if (frame.claim === undefined) return this.#questions.denied(session, frame.question);
      if (this.#circles?.countOf(session) !== undefined) {
        // Only a claim that comes through the circle is withdrawn later. Its arrival ends the question.
        const met = Promise.resolve(this.#circles.meet(routeName(id), session));
        return void met.then(() => this.#questions.denied(session, frame.question));
      }
      this.#replication.receiverOf(session)?.put({ id, value: "", ...frame.claim });
      this.#questions.known(id);
    } else if (frame.kind === "describe") {
      const details = this.#own.get(frame.id)?.details;
      send(session, { kind: "description", question: frame.question, details });
    } else if (frame.kind === "description") {
      this.#requests.answered(session, frame.question, frame.details);
    }
  }

  up(session: Session): void {
    this.#questions.peerCame(session, ask);
  }

  down(session: Session): void {
    this.#questions.peerWent(session);
    this.#requests.end(session);
  }

  stop(): void {
    this.#questions.stop();
    this.#requests.stop();
  }

  /** Returns the session with the peer that owns the connection. */
  #ownerSession(connectionId: string): Session | undefined {
    const { table } = this.#claims;
    const winner = table.winner(connectionId);
    return winner === NONE ? undefined : this.#replication.sessionOf(table.ownerAt(winner));
  }
}

function untilAborted(wait: Promise<unknown>, signal: AbortSignal | undefined): Promise<unknown> | undefined {
  if (signal === undefined || signal.aborted) return signal === undefined ? wait : undefined;
  const { promise, resolve } = Promise.withResolvers<void>();
  return Promise.race([wait, promise]).finally(onAbort(signal, () => resolve()));
}

function ask(peers: Iterable<Session>, question: number, id: string): void {
  const frame = encodeFrame({ kind: "ask", question, id });
  for (const peer of peers) peer.send(CONTROL, DIRECTORY_PORT, frame);
}

function send(session: Session, frame: DirectoryFrame): void {
  session.send(CONTROL, DIRECTORY_PORT, encodeFrame(frame));
}
