import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { Slots } from "../../lib/semaphore.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import type { Links } from "../../peers/link/contract.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { Joined } from "../../peers/rpc/contract.ts";
import type { Audiences } from "./audiences.ts";
import { type PortService, skipUnreachable } from "../../peers/rpc/service.ts";
import type { StoredMember } from "../../protocol/members.ts";

/**
 * The asking node does not know the length of a list yet. So the first page is small, which lets many short lists
 * travel at the same time.
 */
const FIRST_PAGE: Cursor = { after: 0, bytes: 8_000 };
/** A later page is as long as the whole list is estimated to be, up to this limit. */
const PAGE_BYTES_MAX = 250_000;
/** The total size of the pages in flight from one node. First pages and later pages each have this limit. */
const IN_FLIGHT_BYTES = 1_024_000;
/** The size of a member's JSON text in bytes, apart from its ids and its `info`. */
const MEMBER_BYTES = 100;
/** How many bytes of a page count as one step of the scheduler. */
const STEP_BYTES = 50;
/**
 * A query that has waited this long for its answer is refused, in ms. If it timed out instead, the caller would omit
 * this node's members and ask again, and the queue could grow without limit.
 */
const QUERY_WAIT_MS_MAX = 2_000;
/**
 * A query that has waited this long for its slots is refused instead of sent, in ms. Otherwise, the queue would grow
 * without limit while the application asks faster than a node answers.
 */
const SLOT_WAIT_MS_MAX = 10_000;
/**
 * While other unfinished lists hold this many members, a list that needs later pages is refused. Otherwise, a burst of
 * calls for one user with thousands of connections could collect gigabytes from a fast node, and wait for a slow one.
 */
const HELD_MEMBERS_MAX = 2_000_000;

/** Says where a page of members begins, and how long the page may be. */
interface Cursor {
  /** Each node numbers its subscriptions from 1, and the page starts after this number. */
  readonly after: number;
  /** The page ends once it has about this many bytes. */
  readonly bytes: number;
}

export interface PageQuery extends Cursor {
  readonly audience: string;
}

interface Page {
  readonly members: readonly StoredMember[];
  /** Null on the last page. */
  readonly next: Cursor | null;
}

/** Selects the first `limit` channels whose names begin with `prefix` and sort after `after`. */
export interface ChannelQuery {
  readonly prefix?: string;
  readonly after?: string;
  readonly limit: number;
}

export type ListCalls = {
  readonly members: (query: PageQuery) => Promise<Page>;
  /** Returns how many connections a node has in each audience. */
  readonly counts: (audiences: readonly string[]) => number[];
  /** See `ChannelList.known`. Only for nodes with circles. */
  readonly names: (query: ChannelQuery) => Promise<string[]>;
  /** See `Saver.flush`. */
  readonly saveValues: (userId: string) => Promise<boolean>;
};

export type ListRequests = PortService<ListCalls>;

/** Asks the nodes for their connections in an audience, page by page, and answers such queries. */
export class MemberQueries {
  readonly #nodeId: string;
  readonly #clock: Clock;
  readonly #joined: Joined;
  readonly #audiences: Audiences;
  readonly #requests: ListRequests;
  // Without these limits, the replies to a burst of queries would overflow a peer's send queue, or time out in it.
  readonly #firstPages = new Slots(IN_FLIGHT_BYTES);
  readonly #laterPages = new Slots(IN_FLIGHT_BYTES);
  /** How many members all unfinished lists have read. */
  #heldMembers = 0;

  constructor(
    { links, clock, joined }: {
      links: Pick<Links, "nodeId">;
      clock: Clock;
      joined: Joined;
    },
    audiences: Audiences,
    requests: ListRequests,
  ) {
    this.#nodeId = links.nodeId;
    this.#clock = clock;
    this.#joined = joined;
    this.#audiences = audiences;
    this.#requests = requests;
  }

  /**
   * Lists the connections of a channel or user. Queries every node that may own one of these connections, and
   * adds those that do not answer to `silent`.
   */
  async list(audience: string, silent?: Set<string>): Promise<StoredMember[]> {
    await this.#joined();
    const members = new Map<string, StoredMember>();
    const refusals: unknown[] = [];
    let held = 0;
    const readPage = async (nodeId: string, cursor: Cursor): Promise<Cursor | null> => {
      if (refusals.length > 0) return null;
      const page = await this.#requests.call(nodeId, "members", { audience, ...cursor });
      held += page.members.length;
      this.#heldMembers += page.members.length;
      for (const member of page.members) {
        const other = members.get(member.connectionId);
        // While a client moves to another node, both nodes may list its connection. The newer entry wins.
        if (other === undefined || other.joinedAt <= member.joinedAt) {
          members.set(member.connectionId, member);
        }
      }
      return page.next;
    };
    const readInTurn = (slots: Slots, nodeId: string, cursor: Cursor): Promise<Cursor | null> => {
      const deadline = this.#clock.now() + SLOT_WAIT_MS_MAX;
      return slots.run(nodeId, cursor.bytes, async () => {
        // Does not throw, because the newer queries in the queue would then fail, too.
        if (this.#clock.now() > deadline) refusals.push(overloaded(nodeId));
        if (cursor !== FIRST_PAGE && this.#heldMembers - held >= HELD_MEMBERS_MAX) {
          refusals.push(refusal(`other unfinished lists already hold ${this.#heldMembers - held} members`));
        }
        let next = await readPage(nodeId, cursor);
        // Keeps the slots while they suffice, so that few long lists are incomplete in memory.
        while (next !== null && next.bytes <= cursor.bytes) next = await readPage(nodeId, next);
        return next;
      });
    };
    const readPages = async (nodeId: string): Promise<void> => {
      let next = await readInTurn(this.#firstPages, nodeId, FIRST_PAGE);
      while (next !== null) next = await readInTurn(this.#laterPages, nodeId, next);
    };
    // After a refusal, waits for the pages in flight. Otherwise, each retry would add a query on the other nodes.
    const ask = (nodeId: string): Promise<void> =>
      readPages(nodeId).catch((thrown) => {
        skipUnreachable(thrown);
        silent?.add(nodeId);
      }).catch((thrown) => void refusals.push(thrown));
    await Promise.all((await this.#audiences.allNodesOf(audience)).map(ask));
    this.#heldMembers -= held;
    if (refusals.length > 0) throw refusals[0];
    // Rejects if this node has stopped while its own page was waiting.
    await this.#joined();
    return [...members.values()];
  }

  /** Answers a query with one page. If many nodes ask at once, spreads the answers over turns of the event loop. */
  answer(query: PageQuery): Promise<Page> {
    const deadline = this.#clock.now() + QUERY_WAIT_MS_MAX;
    return Scheduler.of(this.#clock).call("request", this, () => {
      if (this.#clock.now() <= deadline) return this.#page(query);
      throw overloaded(this.#nodeId);
    });
  }

  /** Returns one page of the members that are connected to this node. */
  #page({ audience, after, bytes }: PageQuery): { result: Page; steps: number } {
    const members: StoredMember[] = [];
    const fixedBytes = MEMBER_BYTES + utf8Length(this.#nodeId);
    let [last, cost] = [0, 0];
    for (const { connectionId, userId, info, joinedAt, number } of this.#audiences.of(audience)) {
      if (number <= after) continue;
      if (cost >= bytes) {
        const listBytes = Math.ceil(cost / members.length * this.#audiences.countOf(audience));
        const next = { after: last, bytes: Math.min(listBytes, PAGE_BYTES_MAX) };
        return { result: { members, next }, steps: cost / STEP_BYTES };
      }
      members.push({ connectionId, userId, info, nodeId: this.#nodeId, joinedAt });
      // The page contains `info` as a JSON string, so its size includes the escape characters.
      const infoBytes = utf8Length(JSON.stringify(info));
      cost += fixedBytes + utf8Length(connectionId) + utf8Length(userId ?? "") + infoBytes;
      last = number;
    }
    return { result: { members, next: null }, steps: cost / STEP_BYTES };
  }
}

function overloaded(nodeId: string): FlotillaError {
  return refusal(`too many queries are waiting for node ${shown(nodeId)}`);
}

function refusal(why: string): FlotillaError {
  return new FlotillaError("backpressure", `cannot list the members: ${why}; try again later`);
}
