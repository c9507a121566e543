import type { Directory } from "../directory/directory.ts";
import { hasCode } from "../../lib/errors.ts";
import { isConnectionId } from "../../lib/ids.ts";
import { within } from "../../lib/within.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { checkClose } from "../router/checks.ts";
import { type Audiences, channelAudience } from "../channel/audiences.ts";
import type { BanTimes } from "./ban_times.ts";
import type { Histories } from "../channel/history/histories.ts";
import type { Memberships } from "../channel/memberships.ts";
import type { OwnerRequests } from "../channel/owner_requests.ts";
import type { BanList } from "./ban_list.ts";
import { ANSWER_WAIT_MS, type Ban, type BanResult, type Close, type Effect } from "./contract.ts";
import { Effects } from "./effects.ts";
import { BanExchange, type ExchangeContext } from "./exchange.ts";

/** What became of a call for one connection. */
export interface Attempt {
  /** Whether a node has closed or removed the connection. */
  readonly isDone: boolean;
  /** Why the connection's node could not be asked. */
  readonly failure?: unknown;
  /** May settle later: a removal does not wait for the other nodes once the connection's own has answered. */
  readonly result: Promise<BanResult>;
}

export interface BansContext extends ExchangeContext {
  readonly directory: Pick<Directory, "lookup" | "localConnection">;
  readonly banList: BanList;
  readonly banTimes: BanTimes;
  readonly channels: {
    readonly audiences: Audiences;
    readonly histories: Histories;
    readonly memberships: Memberships;
    readonly ownerRequests: OwnerRequests;
  };
  /** See `ClusterRouter.closeConnection`. */
  readonly closeAtOwner: (connectionId: string, close: Close) => Promise<boolean>;
}

/**
 * The calls that close and remove connections. A call for one connection first asks its node, and thereby keeps its
 * place among the messages and the calls of `add()`.
 */
export class Bans {
  readonly list: BanList;
  readonly effects: Effects;
  readonly exchange: BanExchange;
  readonly #context: BansContext;
  readonly #scheduler: Scheduler;

  /** Must run before the links start. */
  constructor(context: BansContext) {
    const { clock, directory, banList, channels: { audiences, histories, memberships } } = context;
    this.#context = context;
    this.#scheduler = Scheduler.of(clock);
    this.list = banList;
    this.effects = new Effects({
      list: banList,
      clock,
      directory,
      histories,
      audiences,
      remove: (outbox, name) => memberships.remove(outbox, name, "application"),
    });
    this.exchange = new BanExchange(context, banList, this.effects, audiences);
  }

  /** The time of a sign-in, by which a ban knows whether it concerns a client. */
  now(): number {
    return this.exchange.now();
  }

  /** Closes, removes or asks again for the connections of a user, `except` some. */
  async ofUser(userId: string, effect: Effect, except: readonly string[] = []): Promise<BanResult> {
    if ("code" in effect) checkClose(effect.code, effect.reason);
    const { clock, banTimes, channels } = this.#context;
    const time = Math.floor(clock.wallTime());
    const issued = this.exchange.issue({ userId, time, ...effect, ...except.length > 0 && { except } });
    const audience = "channel" in effect ? channelAudience(effect.channel) : undefined;
    const recorded = channels.histories.rules.isUsed ? banTimes.record(time, userId, audience) : undefined;
    // A script may end right after its ban, but a ban must also work while the store is away.
    const stored = recorded && within(clock, ANSWER_WAIT_MS, recorded, () => {});
    const [result] = await this.#scheduler.after(Promise.all([issued, stored]));
    return result;
  }

  /** Ends a shared document for all its clients. */
  closeDocument(document: string): Promise<BanResult> {
    return this.exchange.issue({ document, code: CLOSE.normal, reason: "" });
  }

  closeConnection(connectionId: string, close: Close): Promise<Attempt> {
    return this.#attempt(
      connectionId,
      () => this.#context.closeAtOwner(connectionId, close),
      () => ({ connectionId, ...close }),
    );
  }

  remove(channel: string, connectionId: string): Promise<Attempt> {
    const { ownerRequests } = this.#context.channels;
    let rightsOnly = false;
    const ask = async (): Promise<boolean> => {
      try {
        const wasSubscribed = await ownerRequests.call(connectionId, "remove", {
          connectionId,
          name: channel,
        });
        rightsOnly = true;
        return wasSubscribed;
      } catch (thrown) {
        if (hasCode(thrown, "not-found")) return false;
        throw thrown;
      }
    };
    return this.#scheduler.after(
      this.#attempt(connectionId, ask, () => ({ connectionId, channel, rightsOnly })),
    );
  }

  async #attempt(connectionId: string, ask: () => Promise<boolean>, ban: () => Ban): Promise<Attempt> {
    const { directory } = this.#context;
    const { exchange } = this;
    const issuedAt = exchange.now();
    const lowerFence = exchange.raiseFence();
    // `ask` refuses an invalid id.
    const owner = isConnectionId(connectionId) ? directory.lookup(connectionId)?.nodeId : undefined;
    if (owner !== undefined && exchange.isSilent(owner)) lowerFence();
    let isDone = false;
    let failure: unknown;
    try {
      isDone = await ask();
    } catch (thrown) {
      lowerFence();
      if (hasCode(thrown, "invalid-option") || hasCode(thrown, "not-running")) throw thrown;
      failure = thrown;
    }
    const issued = ban();
    const result = exchange.issue(issued, issuedAt, lowerFence);
    if ("rightsOnly" in issued && issued.rightsOnly) {
      lowerFence();
      result.catch(() => {});
      return { isDone, result };
    }
    isDone = (await result).count > 0 || isDone;
    return isDone ? { isDone, result } : { isDone, failure, result };
  }
}

/** Returns what `closeConnection()` and `remove()` resolve with, or throws what they reject with. */
export function doneOf({ isDone, failure }: Attempt): boolean {
  if (failure !== undefined) throw failure;
  return isDone;
}
