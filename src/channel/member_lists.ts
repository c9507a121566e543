import type { ConnectionSink } from "../connection/sink.ts";
import type { Clock } from "../lib/clock.ts";
import { FlotillaError, shown } from "../lib/errors.ts";
import { NameMap } from "../lib/name_map.ts";
import { PacedJobs } from "../lib/paced_jobs.ts";
import type { Rests } from "../lib/rests.ts";
import { isLonger } from "../lib/utf8_length.ts";
import type { Joined } from "../router/contract.ts";
import { type Audiences, channelAudience, userAudience } from "./audiences.ts";
import { checkChannelName, type Member } from "./contract.ts";
import type { Feeds } from "./feeds.ts";
import type { MemberQueries } from "./member_queries.ts";
import { listJson, type StoredMember, withParsedInfo } from "./stored_member.ts";

/**
 * How many requests of clients the node starts per turn of the event loop. Short lists hardly count towards
 * `TURN_CHARACTERS`, so thousands of clients could otherwise make each turn long.
 */
const TURN_REQUESTS = 1_024;
/**
 * A request counts this many times if it has waited for its client's previous request for the same list. If all
 * requests counted as much, clients that each load their lists once would time out on a node with long turns.
 */
const REPEAT_COST = 8;
/** How many characters of member lists the node encodes before it yields to the event loop. */
const TURN_CHARACTERS = 1_000_000;
/**
 * How many members the node copies for the application before it yields to the event loop. If a `leave` listener
 * calls `members()`, the death of a node causes thousands of calls at once.
 */
const TURN_MEMBERS = 10_000;
/**
 * The maximum number of members in all lists that wait to be copied. Copying them takes 5 to 13 seconds if their
 * `info` is small, and up to 30 seconds with 1 KiB each. An `authorize` that calls `members()` may then time out.
 */
const WAITING_MEMBERS_MAX = 3_000_000;
/** Sending one presence event counts as encoding this many characters. */
const EVENT_CHARACTERS = 100;
/**
 * The maximum size of a member list for a client, in bytes of JSON. Deno's WebSocket client disconnects if a
 * message exceeds 64 MiB.
 */
const LIST_BYTES_MAX = 64_000_000;

/**
 * Lists the members of a channel and the connections of a user. For a channel with presence, this node
 * already knows all members. For any other channel, and for a user, this node queries the nodes that own the
 * connections.
 */
export class MemberLists {
  readonly #requests: PacedJobs;
  readonly #encodings: PacedJobs;
  readonly #copies: PacedJobs;
  readonly #joined: Joined;
  readonly #audiences: Audiences;
  readonly #queries: MemberQueries;
  readonly #feeds: Feeds;
  /** For each channel, the query in flight for its member list, and the next query if one is queued. */
  readonly #listings = new NameMap<
    { readonly current: Promise<StoredMember[]>; next?: Promise<StoredMember[]> }
  >();
  /** For each channel, the wait that clients share before their query: see `#listingInTurn()`. */
  readonly #turns = new NameMap<Promise<void>>();
  #waitingMembers = 0;

  constructor(
    { clock, rests, joined }: { clock: Clock; rests: Rests; joined: Joined },
    audiences: Audiences,
    queries: MemberQueries,
    feeds: Feeds,
  ) {
    this.#requests = new PacedJobs(clock, TURN_REQUESTS);
    this.#encodings = rests.jobs(TURN_CHARACTERS);
    this.#copies = new PacedJobs(clock, TURN_MEMBERS);
    this.#joined = joined;
    this.#audiences = audiences;
    this.#queries = queries;
    this.#feeds = feeds;
  }

  /** See `User.connections`. */
  async ofUser(userId: string): Promise<Member[]> {
    return (await this.#queries.list(userAudience(userId))).map(withParsedInfo);
  }

  /** See `Channel.members`. */
  ofChannel(name: string): Promise<Member[]> {
    return this.#copyInTurn(name, (members) => members.map(withParsedInfo));
  }

  /** Like `ofChannel()`, but resolves with JSON text. */
  forHttp(name: string): Promise<string> {
    return this.#copyInTurn(name, (members) => listJson(members, Infinity));
  }

  /** Resolves with the result of `copy`. Concurrent calls are spread over many turns of the event loop. */
  async #copyInTurn<List>(name: string, copy: (members: readonly StoredMember[]) => List): Promise<List> {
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
    return copy(presence?.members() ?? listed);
  }

  /**
   * Resolves with a channel's members as JSON text for a client. Concurrent calls are spread over many turns
   * of the event loop, because their replies can add up to gigabytes.
   *
   * `checkWanted` runs before the query and before the encoding, and must throw if the client has disconnected.
   * For `isRepeat`, see `REPEAT_COST`. Rejects with `too-large` if the list exceeds `LIST_BYTES_MAX`.
   */
  async forClient(
    name: string,
    sink: ConnectionSink,
    checkWanted: () => void,
    isRepeat = false,
  ): Promise<string> {
    checkChannelName(name);
    await this.#requests.spend(isRepeat ? REPEAT_COST : 1, sink);
    checkWanted();
    await this.#joined();
    const presence = this.#audiences.presenceOf(name);
    const listed = presence === undefined ? await this.#listingInTurn(name) : [];
    const list = await this.#encodings.call(() => {
      checkWanted();
      // Sends the pending `join` and `leave` events first, because the list already includes these changes.
      const events = this.#feeds.flush(name, sink);
      const text = listJson(presence?.members() ?? listed, LIST_BYTES_MAX);
      return { result: text, cost: text.length + events * EVENT_CHARACTERS };
    }, name);
    if (!isLonger(list, LIST_BYTES_MAX)) return list;
    const why = `the list exceeds ${LIST_BYTES_MAX} bytes; use a shorter info, or smaller channels`;
    throw new FlotillaError("too-large", `cannot list the members of channel ${shown(name)}: ${why}`);
  }

  /**
   * Queries a channel's members once its queued lists have been encoded. The clients that ask in the meantime
   * share the query. A query that needs no other node ends at once, so without this wait, each client would make
   * its own query and keep its own list in memory.
   */
  async #listingInTurn(name: string): Promise<StoredMember[]> {
    // Separate waits would end in different turns while other channels are busy.
    const turn = this.#turns.get(name) ??
      this.#encodings.spend(0, name).finally(() => this.#turns.delete(name));
    this.#turns.set(name, turn);
    await turn;
    return await this.#sharedListing(name);
  }

  /**
   * Queries the nodes for a channel's members. Only one query per channel runs at a time, so that the callers
   * share one list in memory. A query that is already in flight may miss recent changes, so new callers wait and
   * share the next query.
   */
  #sharedListing(name: string): Promise<StoredMember[]> {
    const listing = this.#listings.get(name);
    const again = (): Promise<StoredMember[]> => this.#sharedListing(name);
    if (listing !== undefined) return listing.next ??= listing.current.then(again, again);
    const current = this.#queries.list(channelAudience(name)).finally(() => this.#listings.delete(name));
    this.#listings.set(name, { current });
    return current;
  }
}
