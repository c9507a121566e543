import type { Clock } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { Joined } from "../../peers/rpc/contract.ts";
import type { RouterOptions } from "../router/contract.ts";
import { type Audiences, channelAudience } from "./audiences.ts";
import { skipUnreachable } from "../../peers/rpc/service.ts";
import type { ChannelQuery, ListRequests } from "./member_queries.ts";

export type { ChannelQuery };

export interface ListedChannel {
  readonly name: string;
  /** The number of connected members. */
  readonly members: number;
}

type KnownAudiences = Pick<Audiences, "names" | "nodesOf"> & Partial<Pick<Audiences, "partlyKnownNodes">>;

interface ChannelListContext {
  readonly clock: Clock;
  readonly joined: Joined;
  readonly options: Pick<RouterOptions, "deliveryTimeoutMs">;
}

/** Lists the channels of the whole cluster, page by page. */
export class ChannelList {
  readonly #context: ChannelListContext;
  readonly #audiences: KnownAudiences;
  readonly #requests: Pick<ListRequests, "call">;

  constructor(
    context: ChannelListContext,
    audiences: KnownAudiences,
    requests: Pick<ListRequests, "call">,
  ) {
    this.#context = context;
    this.#audiences = audiences;
    this.#requests = requests;
  }

  /**
   * Returns channels in the order of their names. A channel stays in the list for one second after its last
   * subscriber or listener has gone. Like `Channel.members`, skips nodes that time out, and rejects with
   * `backpressure` or `not-running`.
   */
  async page(query: ChannelQuery): Promise<ListedChannel[]> {
    await this.#context.joined();
    const { partlyKnownNodes = [] } = this.#audiences, holders: string[] = [];
    const ask = async (nodeId: string): Promise<string[]> => {
      const there = await this.#requests.call(nodeId, "names", query).catch(skipUnreachable) ?? [];
      if (there.length > 0) holders.push(nodeId);
      return there;
    };
    const lists = await Promise.all([this.known(query), ...partlyKnownNodes.map(ask)]);
    const names = lists.flat().sort().filter((name, at, all) => name !== all[at - 1]).slice(0, query.limit);
    // Rejects if this node has stopped in the meantime, because it then no longer knows the channels of its peers.
    await this.#context.joined();
    const counts = new Map(names.map((name) => [name, 0]));
    const count = async (nodeId: string): Promise<void> => {
      const here = await this.#requests.call(nodeId, "counts", names);
      names.forEach((name, index) => counts.set(name, (counts.get(name) ?? 0) + (here[index] ?? 0)));
    };
    const nodeIds = new Set([...names.flatMap((name) => this.#audiences.nodesOf(name)), ...holders]);
    await Promise.all([...nodeIds].map((nodeId) => count(nodeId).catch(skipUnreachable)));
    return names.map((name) => ({ name: name.slice(1), members: counts.get(name) ?? 0 }));
  }

  /**
   * Scans the channels that this node knows when the scheduler has time. Rejects if the call has waited longer than
   * `deliveryTimeoutMs`.
   */
  known({ prefix = "", after = "", limit }: ChannelQuery): Promise<string[]> {
    const { clock, options } = this.#context;
    const deadline = clock.now() + options.deliveryTimeoutMs;
    return Scheduler.of(clock).call("housekeeping", this, () => {
      if (clock.now() > deadline) {
        throw new FlotillaError(
          "backpressure",
          "cannot list channels: too many calls are waiting; try again later",
        );
      }
      const result = this.#audiences.names(channelAudience(prefix), channelAudience(after), limit);
      return { result, steps: result.length };
    });
  }
}
