import type { Clock } from "../lib/clock.ts";
import { isBytes } from "../lib/bytes.ts";
import type { FlotillaError } from "../lib/errors.ts";
import type { Tally } from "../load/tally.ts";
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

  /** Calls `publish`, and returns its promise. */
  of(
    { audience, channel, sender }: Address,
    data: unknown,
    publish: () => Promise<Published>,
  ): Promise<Published> {
    const tally = this.#tally, clock = this.#clock, startedAt = clock.now(), published = publish();
    const trace = (outcome: string): void => {
      const user = channel === undefined && audience.startsWith("u") ? audience.slice(1) : undefined;
      const subject = channel !== undefined
        ? `channel:${channel}`
        : user !== undefined
        ? `user:${user}`
        : "everybody";
      const from = sender?.connectionId ?? undefined,
        also = user !== undefined ? `inbox:${user}` : `connection:${from}`;
      const content = typeof data === "string" || isBytes(data) ? data : undefined;
      tally.traces.add(
        clock.wallTime(),
        { kind: "publication", subject, from, outcome, ms: clock.now() - startedAt },
        content,
        also,
      );
    };
    published.then(({ connections, unknown, offset }) => {
      tally.publications++;
      tally.publicationMs.add(clock.now() - startedAt);
      if (tally.traces.watches.size === 0) return;
      trace(
        offset !== undefined
          ? "kept in the history"
          : `${connections} reached${unknown > 0 ? `, ${unknown} unknown` : ""}`,
      );
    }, (thrown: FlotillaError) => {
      tally.failedPublications++;
      if (tally.traces.watches.size > 0) trace(`failed: ${thrown?.code}`);
    });
    return published;
  }
}
