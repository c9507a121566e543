import type { FlotillaClient, FlotillaError } from "../../client/mod.ts";
import { retrying } from "../stores/retrying.ts";
import type { LiveQuery } from "./live_query.ts";

/** One subscription, for all queries that name its channel. */
export class SharedChannel {
  readonly close: () => void;
  readonly #queries = new Set<LiveQuery>();
  #status: "loading" | "ready" | "failed" = "loading";

  constructor(client: FlotillaClient, name: string) {
    const subscribe = retrying((_, failed) => {
      const subscription = client.subscribe(name, {
        onMessage: (data, info) => {
          for (const query of this.#queries) query.received({ ...info, channel: name, data });
        },
        // The client may never have got the deleted message.
        onDeleted: () => this.#changed(),
        onSubscribed: ({ recovered }) => {
          this.#status = "ready";
          if (!recovered) this.#changed();
        },
        onRemoved: (error) => {
          failed(error);
          this.#refused(client, name, error);
        },
      });
      return { state: () => ({ status: this.#status }), stop: () => subscription.close() };
    });
    this.close = subscribe(client, () => {}).stop;
  }

  get isUsed(): boolean {
    return this.#queries.size > 0;
  }

  /** What the query has, or is fetching, may be older than messages that it did not get. */
  add(query: LiveQuery): void {
    this.#queries.add(query);
    if (this.#status !== "loading") query.changed();
  }

  delete(query: LiveQuery): void {
    this.#queries.delete(query);
  }

  #changed(): void {
    for (const query of this.#queries) query.changed();
  }

  /** Fetches once more, so that the application's API can tell a user who has lost the right. */
  #refused(client: FlotillaClient, channel: string, { code, message }: FlotillaError): void {
    if (this.#status === "failed") return;
    this.#status = "failed";
    const remedy = code === "unauthorized" ? "; let authorize allow it, or take it out of meta.channels" : "";
    client.logger.error(`a query is not live, because its channel was refused${remedy}`, {
      channel,
      code,
      reason: message,
    });
    this.#changed();
  }
}
