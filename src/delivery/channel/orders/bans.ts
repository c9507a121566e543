import type { Directory } from "../../directory/directory.ts";
import type { Clock } from "../../../lib/clock.ts";
import { hasCode } from "../../../lib/errors.ts";
import { isConnectionId } from "../../../lib/ids.ts";
import { within } from "../../../lib/within.ts";
import type { Scheduler } from "../../../lib/load/scheduler.ts";
import { CLOSE } from "../../../lib/net/close_codes.ts";
import { checkClose } from "../../router/checks.ts";
import type { OwnerRequests } from "../owner_requests.ts";
import { ANSWER_WAIT_MS, type Close, type Effect, type Order, type Ordered } from "./contract.ts";
import type { Orders } from "./orders.ts";

/** What became of a call for one connection. */
export interface Attempt {
  /** Whether a node has closed or removed the connection. */
  readonly isDone: boolean;
  /** Why the connection's node could not be asked. */
  readonly failure?: unknown;
  /** May settle later: a removal does not wait for the other nodes once the connection's own has answered. */
  readonly ordered: Promise<Ordered>;
}

interface Parts {
  readonly orders: Orders;
  readonly directory: Pick<Directory, "lookup">;
  readonly ownerRequests: OwnerRequests;
  readonly scheduler: Scheduler;
  readonly clock: Clock;
  /** See `BanTimes.record`. Returns undefined if no node has histories. */
  readonly record: (time: number, userId: string, channel: string | undefined) => Promise<void> | undefined;
  /** See `ClusterRouter.closeConnection`. */
  readonly closeAtOwner: (connectionId: string, close: Close) => Promise<boolean>;
}

/**
 * The calls that close and remove connections. A call for one connection first asks its node, and thereby keeps its
 * place among the messages and the calls of `add()`.
 */
export class Bans {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Closes, removes or asks again for the connections of a user, `except` some. */
  async ofUser(userId: string, effect: Effect, except: readonly string[] = []): Promise<Ordered> {
    if ("code" in effect) checkClose(effect.code, effect.reason);
    const { clock, orders, scheduler, record } = this.#parts;
    const time = Math.floor(clock.wallTime());
    const ordered = orders.issue({ userId, time, ...effect, ...except.length > 0 && { except } });
    const recorded = record(time, userId, "channel" in effect ? effect.channel : undefined);
    // A script may end right after its ban, but a ban must also work while the store is away.
    const stored = recorded && within(clock, ANSWER_WAIT_MS, recorded, () => {});
    const [result] = await scheduler.after(Promise.all([ordered, stored]));
    return result;
  }

  /** Ends a shared document for all its clients. */
  closeDocument(document: string): Promise<Ordered> {
    return this.#parts.orders.issue({ document, code: CLOSE.normal, reason: "" });
  }

  closeConnection(connectionId: string, close: Close): Promise<Attempt> {
    return this.#attempt(
      connectionId,
      () => this.#parts.closeAtOwner(connectionId, close),
      () => ({ connectionId, ...close }),
    );
  }

  remove(channel: string, connectionId: string): Promise<Attempt> {
    const { ownerRequests, scheduler } = this.#parts;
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
    return scheduler.after(this.#attempt(connectionId, ask, () => ({ connectionId, channel, rightsOnly })));
  }

  async #attempt(connectionId: string, ask: () => Promise<boolean>, order: () => Order): Promise<Attempt> {
    const { directory, orders } = this.#parts, issuedAt = orders.now();
    const lowerFence = orders.raiseFence();
    // `ask` refuses an invalid id.
    const owner = isConnectionId(connectionId) ? directory.lookup(connectionId)?.nodeId : undefined;
    if (owner !== undefined && orders.isSilent(owner)) lowerFence();
    let isDone = false, failure: unknown;
    try {
      isDone = await ask();
    } catch (thrown) {
      lowerFence();
      if (hasCode(thrown, "invalid-option") || hasCode(thrown, "not-running")) throw thrown;
      failure = thrown;
    }
    const issued = order(), ordered = orders.issue(issued, issuedAt, lowerFence);
    if ("rightsOnly" in issued && issued.rightsOnly) {
      lowerFence();
      ordered.catch(() => {});
      return { isDone, ordered };
    }
    isDone = (await ordered).count > 0 || isDone;
    return isDone ? { isDone, ordered } : { isDone, failure, ordered };
  }
}

/** Returns what `closeConnection()` and `remove()` resolve with, or throws what they reject with. */
export function doneOf({ isDone, failure }: Attempt): boolean {
  if (failure !== undefined) throw failure;
  return isDone;
}
