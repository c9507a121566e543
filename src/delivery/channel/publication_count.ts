import type { Clock } from "../../lib/clock.ts";
import { isBytes } from "../../lib/bytes.ts";
import type { FlotillaError } from "../../lib/errors.ts";
import type { Tally } from "../../lib/load/tally.ts";
import type { Published } from "../router/contract.ts";
import type { Address } from "../router/publisher.ts";

/** Counts and traces the publications of this node. */
export class PublicationCount {
  readonly #tally: Tally;
  readonly #clock: Clock;

  constructor(tally: Tally, clock: Clock) {
    this.#tally = tally;
    this.#clock = clock;
  }

  /** Calls `publish`, and passes on its result. Rejects if it throws. */
  of(address: Address, data: unknown, publish: () => Promise<Published>): Promise<Published> {
    const tally = this.#tally, startedAt = this.#clock.now();
    // Only a trace needs the message while it is on its way.
    const trace = tally.traces.watches.size > 0
      ? this.#trace.bind(this, address, data, startedAt)
      : undefined;
    const succeeded = (result: Published): Published => {
      tally.publications++;
      tally.publicationMs.add(this.#clock.now() - startedAt);
      trace?.(outcomeOf(result));
      return result;
    };
    const failed = (thrown: unknown): Promise<never> => {
      tally.failedPublications++;
      trace?.(`failed: ${(thrown as FlotillaError | undefined)?.code}`);
      return Promise.reject(thrown);
    };
    try {
      return publish().then(succeeded, failed);
    } catch (thrown) {
      return failed(thrown);
    }
  }

  #trace({ audience, channel, sender }: Address, data: unknown, startedAt: number, outcome: string): void {
    const user = channel === undefined && audience.startsWith("u") ? audience.slice(1) : undefined;
    const subject = channel !== undefined
      ? `channel:${channel}`
      : user !== undefined
      ? `user:${user}`
      : "everybody";
    const from = sender?.connectionId ?? undefined, ms = this.#clock.now() - startedAt;
    const also = user !== undefined ? `inbox:${user}` : `connection:${from}`;
    const content = typeof data === "string" || isBytes(data) ? data : undefined;
    this.#tally.traces.add(
      this.#clock.wallTime(),
      { kind: "publication", subject, from, outcome, ms },
      content,
      also,
    );
  }
}

function outcomeOf({ connections, unknown, offset }: Published): string {
  if (offset !== undefined) return "kept in the history";
  return `${connections} reached${unknown > 0 ? `, ${unknown} unknown` : ""}`;
}
