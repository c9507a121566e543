import type { LocalConnection } from "../connection/local_connection.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import { TAGS_CHARS_MAX } from "../../lib/tags.ts";
import { CONTROL, type Session } from "../../peers/link/contract.ts";
import { DIRECTORY_PORT } from "../../peers/link/ports.ts";
import { Requests } from "../../peers/link/requests.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { FRAME_BYTES_MAX } from "../../peers/replica/options.ts";
import type { ConnectionPage, ListOptions } from "./contract.ts";
import { charsOf } from "./details.ts";
import { type DirectoryOptions, PAGE_CONNECTIONS_MAX, QUESTIONS_MAX } from "./options.ts";
import type { OwnConnections } from "./own_connections.ts";
import { type DirectoryFrame, encodeFrame, type ListedConnection, type ListQuery } from "./wire.ts";

/** Some of a node's own connections, in the order of their handles. */
interface Listing {
  readonly connections: readonly ListedConnection[];
  /** True if the node has no further connections that match the query. */
  readonly isEnd: boolean;
}

const NO_CONNECTIONS: Listing = { connections: [], isEnd: true };

/**
 * Lists the connections of all nodes with their details, page by page. Only the owner of a connection knows
 * its details, so this node asks one node after the other.
 *
 * Connections are ordered by nodeId, and on each node by the time of registration. Each node already stores
 * its connections in that order, so it need not sort them.
 */
export class ConnectionList {
  readonly #nodeId: string;
  readonly #own: OwnConnections;
  readonly #sessions: () => Iterable<Session>;
  readonly #options: Pick<DirectoryOptions, "askTimeoutMs">;
  readonly #requests: Requests<Listing>;
  readonly #clock: Clock;

  /** `sessions` returns the sessions with all peers. */
  constructor(
    nodeId: string,
    own: OwnConnections,
    sessions: () => Iterable<Session>,
    clock: Clock,
    options: Pick<DirectoryOptions, "askTimeoutMs">,
  ) {
    this.#nodeId = nodeId;
    this.#own = own;
    this.#sessions = sessions;
    this.#options = options;
    this.#requests = new Requests(clock, QUESTIONS_MAX);
    this.#clock = clock;
  }

  /** See `Directory.list`. */
  async page(options: ListOptions): Promise<ConnectionPage> {
    check(options);
    const { limit, after = "", nodeId: only, prefix = "", tags = {} } = options;
    const start = placeOf(after) ?? { nodeId: "", handle: 0 };
    const filter = { prefix, tags: Object.entries(tags) };
    const sessions = new Map([...this.#sessions()].map((session) => [session.nodeId, session]));
    const nodeIds = [this.#nodeId, ...sessions.keys()].sort()
      .filter((nodeId) => nodeId >= start.nodeId && (only === undefined || nodeId === only));
    const found: (ListedConnection & { readonly nodeId: string })[] = [];
    for (const nodeId of nodeIds) {
      let place = nodeId === start.nodeId ? start.handle : 0;
      // Fetches one connection beyond the page limit to detect whether there is a next page.
      for (let isEnd = false; !isEnd && found.length <= limit;) {
        const query = { ...filter, after: place, limit: limit + 1 - found.length };
        const listing = await this.#ask(sessions.get(nodeId), query);
        for (const each of listing.connections) found.push({ ...each, nodeId });
        place = listing.connections.at(-1)?.handle ?? place;
        isEnd = listing.isEnd || listing.connections.length === 0;
      }
    }
    const last = found.length > limit ? found[limit - 1] : undefined;
    return {
      connections: found.slice(0, limit).map(({ id, nodeId, details }) => ({
        connectionId: id,
        nodeId,
        ...details,
      })),
      next: last === undefined ? null : `${last.handle}@${last.nodeId}`,
    };
  }

  /** Handles a peer's `list` request or `listing` answer. Returns false for other frames. */
  apply(session: Session, frame: DirectoryFrame): boolean {
    if (frame.kind === "listing") this.#requests.answered(session, frame.question, frame);
    else if (frame.kind === "list") {
      // Sends no answer if the query times out in the queue, because the peer has stopped waiting by then.
      this.#ownConnectionsInTurn(frame, FRAME_BYTES_MAX).then((listing) => {
        const answer = encodeFrame({ kind: "listing", question: frame.question, ...listing });
        session.send(CONTROL, DIRECTORY_PORT, answer);
      }).catch(() => {});
    } else return false;
    return true;
  }

  down(session: Session): void {
    this.#requests.end(session);
  }

  stop(): void {
    this.#requests.stop();
  }

  /**
   * Asks a peer for its listing, or lists this node's own connections if `session` is undefined. If the peer
   * goes down, the listing is empty.
   */
  async #ask(session: Session | undefined, query: ListQuery): Promise<Listing> {
    if (session === undefined) return await this.#ownConnectionsInTurn(query, Infinity);
    const action = `list the connections of node ${shown(session.nodeId)}`;
    const send = (question: number): void => {
      session.send(CONTROL, DIRECTORY_PORT, encodeFrame({ kind: "list", question, ...query }));
    };
    try {
      return await this.#requests.ask(session, action, send, this.#options.askTimeoutMs);
    } catch (thrown) {
      if (hasCode(thrown, "node-lost")) return NO_CONNECTIONS;
      throw thrown;
    }
  }

  /** Calls `#ownConnections()` in a turn that has budget left. Rejects with `timeout` after `askTimeoutMs`. */
  #ownConnectionsInTurn(query: ListQuery, charsMax: number): Promise<Listing> {
    const deadline = this.#clock.now() + this.#options.askTimeoutMs;
    return Scheduler.of(this.#clock).call("request", this, () => {
      if (this.#clock.now() > deadline) {
        throw new FlotillaError("timeout", "cannot list connections: too many calls are waiting");
      }
      const { examined, ...result } = this.#ownConnections(query, charsMax);
      return { result, steps: examined };
    });
  }

  /**
   * Lists this node's own connections. Stops early once the listed ids and details total `charsMax`
   * characters.
   */
  #ownConnections(
    { after, limit, prefix, tags }: ListQuery,
    charsMax: number,
  ): Listing & { readonly examined: number } {
    const connections: ListedConnection[] = [];
    let chars = 0;
    let examined = 0;
    for (const handle of this.#own.handles()) {
      examined++;
      if (handle <= after) continue;
      const { connectionId: id, details } = this.#own.byHandle(handle) as LocalConnection;
      if (!id.startsWith(prefix) || !tags.every(([name, value]) => details.tags[name] === value)) continue;
      if (connections.length === limit || chars >= charsMax) return { connections, isEnd: false, examined };
      connections.push({ id, handle, details });
      chars += id.length + charsOf(details);
    }
    return { connections, isEnd: true, examined };
  }
}

/** Throws `invalid-option` for invalid options. */
function check(options: ListOptions): void {
  const { limit, after, nodeId = "", prefix = "", tags = {} } = options ?? {};
  // Limits the length of filters, because a peer would treat an overlong filter as malformed and end the
  // session.
  const isFilter = (value: unknown): boolean => typeof value === "string" && value.length <= TAGS_CHARS_MAX;
  const problem = !Number.isInteger(limit) || limit < 1 || limit > PAGE_CONNECTIONS_MAX
    ? `the limit must be a whole number from 1 to ${PAGE_CONNECTIONS_MAX}, as in { limit: 100 }, not ${
      shown(limit)
    }`
    : after !== undefined && placeOf(after) === undefined
    ? `after must be the value next of an earlier page, not ${shown(after)}`
    : typeof tags !== "object" || tags === null
    ? `tags must be an object, as in { role: "admin" }, not ${shown(tags)}`
    : ![nodeId, prefix, ...Object.entries(tags).flat()].every(isFilter)
    ? `nodeId, prefix and tags must be text of at most ${TAGS_CHARS_MAX} characters each`
    : undefined;
  if (problem !== undefined) throw new FlotillaError("invalid-option", `cannot list connections: ${problem}`);
}

/** Parses a page's `next` cursor: `handle@nodeId`. Returns undefined for anything else. */
function placeOf(next: string): { readonly handle: number; readonly nodeId: string } | undefined {
  const [, handle, nodeId] = /^(\d{1,15})@(.+)$/s.exec(next) ?? [];
  return handle === undefined || nodeId === undefined ? undefined : { handle: Number(handle), nodeId };
}
