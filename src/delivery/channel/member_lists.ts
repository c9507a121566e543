import type { Joined } from "../../peers/rpc/contract.ts";
import type { ConnectionSink } from "../connection/sink.ts";
import type { ByteBudget } from "../../lib/byte_budget.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { NameMap } from "../../lib/collections/name_map.ts";
import { isLonger } from "../../lib/codec/utf8_length.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { TimeShare } from "../../lib/load/time_share.ts";
import type { MembersEncoder } from "../../protocol/commands.ts";
import type { Frame } from "../../protocol/contract.ts";
import { type Audiences, channelAudience, type ChannelPresence, userAudience } from "./audiences.ts";
import { checkChannelName, type Member, type UserConnections } from "./contract.ts";
import { type Feeds, FRAME_STEPS } from "./presence/feeds.ts";
import { listStream } from "./list_stream.ts";
import type { MemberQueries } from "./member_queries.ts";
import { type Hosts, HOUR_MS } from "../bans/contract.ts";
import { withParsedInfo } from "./stored_member.ts";
import { listJson, type StoredMember } from "../../protocol/members.ts";

/** What the scheduler counts for a client's request, and for copying a member for the application. */
const REQUEST_STEPS = 100;
const MEMBER_STEPS = 4;
/** How many characters of a client's list count as a step. That covers the query, the encoding and the write. */
const STEP_CHARACTERS = 40;
/**
 * The maximum number of members in all lists that wait to be copied. Copying them takes 5 to 13 seconds if their
 * `info` is small, and up to 30 seconds with 1 KiB each. An `authorize` that calls `members()` may then time out.
 */
const WAITING_MEMBERS_MAX = 3_000_000;
/**
 * The maximum size of a member list for a client, in bytes of JSON. Deno's WebSocket client disconnects if a
 * message exceeds 64 MiB.
 */
const LIST_BYTES_MAX = 64_000_000;

/**
 * Lists the members of a channel and the connections of a user. For a channel with presence, this node
 * has all members in a table. For any other channel, and for a user, this node queries the nodes that own the
 * connections.
 */
export class MemberLists {
  readonly #clock: Clock;
  readonly #hosts: Hosts;
  readonly #scheduler: Scheduler;
  readonly #account: ByteBudget;
  readonly #joined: Joined;
  readonly #audiences: Audiences;
  readonly #queries: MemberQueries;
  readonly #feeds: Feeds;
  /** For each channel, the query in flight for its member list, and the next query if one is queued. */
  readonly #listings = new NameMap<
    { readonly current: Promise<StoredMember[]>; next?: Promise<StoredMember[]> }
  >();
  #waitingMembers = 0;

  constructor(
    { clock, hosts, joined }: { clock: Clock; hosts: Hosts; joined: Joined },
    audiences: Audiences,
    queries: MemberQueries,
    feeds: Feeds,
    account: ByteBudget,
  ) {
    this.#clock = clock;
    this.#hosts = hosts;
    this.#scheduler = Scheduler.of(clock);
    this.#account = account;
    this.#joined = joined;
    this.#audiences = audiences;
    this.#queries = queries;
    this.#feeds = feeds;
  }

  /** See `User.connections`. */
  async ofUser(userId: string): Promise<UserConnections> {
    const silent = new Set<string>();
    const members = (await this.#queries.list(userAudience(userId), silent)).map(withParsedInfo);
    const { size } = new Set([...silent, ...this.#hosts.unreached(HOUR_MS)]);
    // Not enumerable, so that the list still equals a plain one.
    return Object.defineProperty(members, "unknown", { value: size }) as UserConnections;
  }

  /** See `Channel.members`. */
  ofChannel(name: string): Promise<Member[]> {
    return this.#copyInTurn(name, (members) => members.map(withParsedInfo));
  }

  /** Like `ofChannel()`, but resolves with a stream of JSON text between `before` and `after`. */
  forHttp(name: string, before: string, after: string): Promise<ReadableStream<Uint8Array>> {
    return this.#copyInTurn(
      name,
      (members) => listStream(members, { before, after }, this.#account, this.#clock),
    );
  }

  /** Resolves with the result of `copy`. Concurrent calls are spread over many turns of the event loop. */
  async #copyInTurn<List>(name: string, copy: (members: readonly StoredMember[]) => List): Promise<List> {
    checkChannelName(name);
    await this.#joined();
    return await this.#withMembers(name, (presence, listed) => this.#copy(name, presence, listed, copy));
  }

  /** Calls `read` with a channel's presence, or with its members if it has none. */
  async #withMembers<List>(
    name: string,
    read: (presence: ChannelPresence | undefined, listed: readonly StoredMember[]) => Promise<List>,
  ): Promise<List> {
    const presence = this.#audiences.presenceOf(name);
    if (presence === undefined) return await read(undefined, await this.#sharedListing(name));
    return await (presence.load?.(() => read(presence, [])) ?? read(presence, []));
  }

  async #copy<List>(
    name: string,
    presence: ChannelPresence | undefined,
    listed: readonly StoredMember[],
    copy: (members: readonly StoredMember[]) => List,
  ): Promise<List> {
    const countNow = (): number => presence?.count() ?? listed.length;
    const count = countNow();
    if (this.#waitingMembers >= WAITING_MEMBERS_MAX) {
      const why = "too many calls of members() are waiting";
      throw new FlotillaError("backpressure", `cannot list the members of channel ${shown(name)}: ${why}`);
    }
    this.#waitingMembers += count;
    // Counts again, because the channel may have grown during the wait.
    await this.#scheduler.call(
      "request",
      name,
      () => ({ result: undefined, steps: countNow() * MEMBER_STEPS }),
    );
    this.#waitingMembers -= count;
    // Rejects if this node has stopped in the meantime, because it then no longer knows the members.
    await this.#joined();
    return copy(presence?.members() ?? listed);
  }

  /**
   * Resolves with a channel's members, as the client's protocol encodes them. Concurrent calls are spread over many turns
   * of the event loop, because their replies can add up to gigabytes.
   *
   * `checkWanted` runs before the query and before the encoding, and must throw if the client has disconnected.
   * The time is charged to `share`. Rejects with `too-large` if the list exceeds `LIST_BYTES_MAX`.
   */
  async forClient(
    name: string,
    sink: ConnectionSink,
    share: TimeShare,
    checkWanted: () => void,
    encoder?: MembersEncoder,
  ): Promise<Frame> {
    checkChannelName(name);
    await this.#scheduler.admit("request", share, REQUEST_STEPS);
    checkWanted();
    await this.#joined();
    const list = await this.#withMembers(name, async (presence, listed) => {
      // The client pays in advance, and then waits in the channel's line. So a crowd in one room delays nobody else.
      const paid = (presence?.count() ?? listed.length) * MEMBER_STEPS;
      await this.#scheduler.call("request", share, () => ({ result: share.charge(paid), steps: 1 }));
      return await this.#scheduler.call("request", name, () => {
        checkWanted();
        // Sends the pending `join` and `leave` events first, because the list already includes these changes.
        const events = this.#feeds.flush(name, sink);
        const frames = sink.protocol?.channels, encode = encoder ?? frames?.members ?? listJson;
        const members = frames?.isPerConnection === true ? presence?.connected() : presence?.members();
        const text = encode(members ?? listed, LIST_BYTES_MAX);
        const steps = text.length / STEP_CHARACTERS + events * FRAME_STEPS;
        share.charge(Math.max(steps - paid, 0));
        return { result: text, steps };
      });
    });
    if (!isLonger(list, LIST_BYTES_MAX)) return list;
    const why = `the list exceeds ${LIST_BYTES_MAX} bytes; use a shorter info, or smaller channels`;
    throw new FlotillaError("too-large", `cannot list the members of channel ${shown(name)}: ${why}`);
  }

  /** Resolves with a channel's members, without those in a grace period. */
  async connected(name: string): Promise<readonly StoredMember[]> {
    checkChannelName(name);
    await this.#joined();
    return await this.#withMembers(
      name,
      async (presence, listed) =>
        presence === undefined ? listed : await this.#scheduler.call("request", name, () => ({
          result: presence.connected(),
          steps: presence.count() * MEMBER_STEPS,
        })),
    );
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
