import type { ConnectionSink } from "../connection/sink.ts";
import type { Clock } from "../lib/clock.ts";
import { FlotillaError, shown } from "../lib/errors.ts";
import { PacedJobs } from "../lib/paced_jobs.ts";
import type { Links } from "../link/contract.ts";
import type { Joined } from "../router/contract.ts";
import { type Audiences, channelAudience, userAudience } from "./audiences.ts";
import { type ChannelRequests, skipUnreachable } from "./channel_requests.ts";
import { checkChannelName, copyOf, type Member } from "./contract.ts";
import type { Feeds } from "./feeds.ts";

/** The maximum number of members per page of a reply. */
const PAGE_MEMBERS = 1_000;
/** How many characters of member lists the node encodes before it yields to the event loop. */
const TURN_CHARACTERS = 1_000_000;
/**
 * How many members the node copies for the application, or into pages, before it yields to the event loop. If a
 * `leave` listener calls `members()`, the death of a node causes thousands of calls at once.
 */
const TURN_MEMBERS = 10_000;
/**
 * A query that has waited this long is refused, in ms. If it timed out instead, the caller would omit this node's
 * members and ask again, and the queue could grow without limit.
 */
const QUERY_WAIT_MS_MAX = 2_000;
/**
 * The maximum number of members in all lists that wait to be copied. Copying them takes 5 to 13 seconds if their
 * `info` is small, and up to 30 seconds with 1 KiB each. An `authorize` that calls `members()` may then time out.
 */
const WAITING_MEMBERS_MAX = 3_000_000;
/** Sending one presence event counts as encoding this many characters. */
const EVENT_CHARACTERS = 100;

export interface PageQuery {
  readonly audience: string;
  /** The cursor. Each node numbers its subscriptions in order, and the page starts after this number. */
  readonly after: number;
}

interface Page {
  readonly members: readonly Member[];
  /** The value of `after` for the next page. Null on the last page. */
  readonly next: number | null;
}

/**
 * Lists the members of a channel and the connections of a user. For a channel with presence, this node
 * already knows all members. For any other channel, and for a user, this node queries the nodes that own the
 * connections.
 */
export class MemberLists {
  readonly #nodeId: string;
  readonly #clock: Clock;
  readonly #pages: PacedJobs;
  readonly #encodings: PacedJobs;
  readonly #copies: PacedJobs;
  readonly #joined: Joined;
  readonly #audiences: Audiences;
  readonly #requests: ChannelRequests;
  readonly #feeds: Feeds;
  /** For each channel, the query in flight for its member list, and the next query if one is queued. */
  readonly #listings = new Map<string, { readonly current: Promise<Member[]>; next?: Promise<Member[]> }>();
  #waitingMembers = 0;

  constructor(
    { links, clock, joined }: { links: Pick<Links, "nodeId">; clock: Clock; joined: Joined },
    audiences: Audiences,
    requests: ChannelRequests,
    feeds: Feeds,
  ) {
    this.#nodeId = links.nodeId;
    this.#clock = clock;
    this.#pages = new PacedJobs(clock, TURN_MEMBERS);
    this.#encodings = new PacedJobs(clock, TURN_CHARACTERS);
    this.#copies = new PacedJobs(clock, TURN_MEMBERS);
    this.#joined = joined;
    this.#audiences = audiences;
    this.#requests = requests;
    this.#feeds = feeds;
  }

  /** See `User.connections`. */
  ofUser(userId: string): Promise<Member[]> {
    return this.#listed(userAudience(userId));
  }

  /** See `Channel.members`. */
  async ofChannel(name: string): Promise<Member[]> {
    checkChannelName(name);
    await this.#joined();
    const presence = this.#audiences.presenceOf(name);
    const listed = presence === undefined ? await this.#sharedListing(name) : [];
    const countNow = (): number => presence?.count() ?? listed.length;
    const count = countNow();
    if (this.#waitingMembers >= WAITING_MEMBERS_MAX) {
      const why = "too many calls of members() are waiting";
      throw new FlotillaError("backpressure", `cannot list the members of channel ${shown(name)}: ${why}`);
    }
    this.#waitingMembers += count;
    // Counts again, because the channel may have grown during the wait.
    await this.#copies.call(() => ({ result: undefined, cost: countNow() }), name);
    this.#waitingMembers -= count;
    // Rejects if this node has stopped in the meantime, because it then no longer knows the members.
    await this.#joined();
    return (presence?.members() ?? listed).map(copyOf);
  }

  /**
   * Resolves with a channel's members as JSON text for a client. Concurrent calls are spread over many turns
   * of the event loop, because their replies can add up to gigabytes.
   *
   * `checkWanted` runs just before the reply is encoded, and must throw if the client has disconnected.
   */
  async forClient(name: string, sink: ConnectionSink, checkWanted: () => void): Promise<string> {
    checkChannelName(name);
    await this.#joined();
    const presence = this.#audiences.presenceOf(name);
    const listed = presence === undefined ? await this.#listingInTurn(name) : undefined;
    return await this.#encodings.call(() => {
      checkWanted();
      // Sends the pending `join` and `leave` events first, because the list already includes these changes.
      const events = this.#feeds.flush(name, sink);
      const text = JSON.stringify(presence?.members() ?? listed);
      return { result: text, cost: text.length + events * EVENT_CHARACTERS };
    }, name);
  }

  /**
   * Queries a channel's members once its queued lists have been encoded. The clients that ask in
   * the meantime share the query. A query that needs no other node ends at once, so without this wait, each
   * client would make its own query and keep its own list in memory.
   */
  async #listingInTurn(name: string): Promise<Member[]> {
    await this.#encodings.spend(0, name);
    return await this.#sharedListing(name);
  }

  /**
   * Queries the nodes for a channel's members. Only one query per channel runs at a time: if every client
   * started its own query, the replies could overflow the peers' send queues. A query that is already in
   * flight may miss recent changes, so new callers wait and share the next query.
   */
  #sharedListing(name: string): Promise<Member[]> {
    const listing = this.#listings.get(name);
    const again = (): Promise<Member[]> => this.#sharedListing(name);
    if (listing !== undefined) return listing.next ??= listing.current.then(again, again);
    const current = this.#listed(channelAudience(name)).finally(() => this.#listings.delete(name));
    this.#listings.set(name, { current });
    return current;
  }

  /** Lists the connections of a channel or user. Queries every node that may own one of these connections. */
  async #listed(audience: string): Promise<Member[]> {
    await this.#joined();
    const members = new Map<string, Member>();
    const refusals: unknown[] = [];
    const list = async (nodeId: string): Promise<void> => {
      for (let after: number | null = 0; after !== null && refusals.length === 0;) {
        const page = await this.#requests.call(nodeId, "members", { audience, after }) as Page;
        for (const member of page.members) {
          const other = members.get(member.connectionId);
          // While a client moves to another node, both nodes may list its connection. The newer entry wins.
          if (other === undefined || other.joinedAt <= member.joinedAt) {
            members.set(member.connectionId, member);
          }
        }
        after = page.next;
      }
    };
    // After a refusal, waits for the pages in flight. Otherwise, each retry would add a query on the other nodes.
    const ask = (nodeId: string): Promise<void> =>
      list(nodeId).catch(skipUnreachable).catch((thrown) => void refusals.push(thrown));
    await Promise.all(this.#audiences.nodesOf(audience).map(ask));
    if (refusals.length > 0) throw refusals[0];
    // Rejects if this node has stopped while its own page was waiting.
    await this.#joined();
    return [...members.values()];
  }

  /**
   * Answers a query with one page. A burst of queries is spread over turns of the event loop, because one client
   * of each node can ask for the members of all channels at once.
   */
  answer(query: PageQuery): Promise<Page> {
    const deadline = this.#clock.now() + QUERY_WAIT_MS_MAX;
    return this.#pages.call(() => {
      if (this.#clock.now() > deadline) {
        const why = `too many queries are waiting on node ${shown(this.#nodeId)}`;
        throw new FlotillaError("backpressure", `cannot list the members: ${why}; try again later`);
      }
      const page = this.page(query);
      return { result: page, cost: page.members.length };
    });
  }

  /** Returns one page of the members that are connected to this node. */
  page({ audience, after }: PageQuery): Page {
    const members: Member[] = [];
    let last = 0;
    for (const { connectionId, userId, info, joinedAt, number } of this.#audiences.of(audience)) {
      if (number <= after) continue;
      if (members.length === PAGE_MEMBERS) return { members, next: last };
      members.push({ connectionId, userId, info: JSON.parse(info), nodeId: this.#nodeId, joinedAt });
      last = number;
    }
    return { members, next: null };
  }
}
