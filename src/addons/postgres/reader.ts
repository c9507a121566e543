/** The loop of one node: connects, publishes batches, sleeps until a commit, and tries again after a fault. */
import { Backoff } from "../../lib/backoff.ts";
import { Bell } from "../../lib/bell.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import type { Node } from "../../node/node.ts";
import { Batches } from "./batch.ts";
import type { Pool, PoolClient } from "./pool.ts";
import { setupErrorOf, silence, SILENCE_MS, Table } from "./table.ts";

/** Finds the rows that no notification has announced, as behind a pooler or after another reader's crash. */
const POLL_MS = 1_000;
/** How long a reader stands back after another was faster. Otherwise all nodes would race for each commit. */
const STAND_BACK_MS = 100;
const RETRY_FIRST_MS = 100;
const RETRY_LONGEST_MS = 2_000;

const UNREADABLE: Warning = asWarning(
  "the outbox cannot be read: its rows wait in PostgreSQL; the log says why",
);
const UNPUBLISHED: Warning = asWarning(
  "the outbox cannot publish: its rows wait in PostgreSQL; the log says why",
);
const SET_ASIDE: Warning = asWarning(
  "the outbox has rows that can never be published: see the column failure of the table flotilla_outbox",
);

export class Reader {
  readonly #node: Node;
  readonly #pool: Pool;
  readonly #batches: Batches;
  readonly #backoff: Backoff;
  /** Rings after a commit. */
  readonly #commits: Bell;
  readonly #stopping = new AbortController();
  readonly #ready = Promise.withResolvers<void>();
  readonly #running: Promise<void>;
  #trouble: { readonly warning: Warning; readonly reason: string } | undefined;
  #hasSetAside = false;

  constructor(node: Node, pool: Pool) {
    this.#node = node;
    this.#pool = pool;
    this.#batches = new Batches(node);
    this.#backoff = new Backoff(node.random, RETRY_FIRST_MS, RETRY_LONGEST_MS);
    this.#commits = new Bell(node.clock);
    // The log has the error, too, so nobody needs to wait for it.
    this.ready.catch(() => {});
    this.#running = this.#run();
  }

  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  get warnings(): readonly (Warning | undefined)[] {
    return this.#isStopping ? [] : [this.#trouble?.warning, this.#hasSetAside ? SET_ASIDE : undefined];
  }

  /** Finishes the current batch, so that no other node repeats it, and closes the connection. */
  stop(): Promise<void> {
    this.#stopping.abort();
    return this.#running;
  }

  /** `pool.end()` waits for the reader's connection. */
  get #isStopping(): boolean {
    return this.#stopping.signal.aborted || this.#node.lifecycle.hasStopped || this.#pool.ending === true;
  }

  async #run(): Promise<void> {
    while (!this.#isStopping) {
      try {
        const client = await this.#connect();
        if (client !== undefined) await this.#read(new Table(client, this.#node.clock));
      } catch (thrown) {
        const error = setupErrorOf(thrown);
        if (error !== undefined) this.#ready.reject(error);
        this.#complain(UNREADABLE, error ?? thrown);
        await this.#pause(this.#backoff.next());
      }
    }
    const why = "the node was shut down, or the pool was ended";
    this.#ready.reject(new FlotillaError("not-running", `cannot read the outbox: ${why}`));
  }

  /** Resolves with undefined if the reader stops first. Makes no second attempt meanwhile, which would fill the pool. */
  async #connect(): Promise<PoolClient | undefined> {
    const connecting = this.#pool.connect(), settled = new Bell(this.#node.clock);
    connecting.then(settled.ring, settled.ring);
    while (!await settled.wait(SILENCE_MS, this.#stopping.signal)) {
      if (this.#isStopping) return void connecting.then((client) => client.release(true), () => {});
      this.#complain(UNREADABLE, silence());
    }
    return await connecting;
  }

  async #read(table: Table): Promise<void> {
    try {
      await table.listen(this.#commits.ring);
      while (!this.#isStopping) await this.#readBatch(table);
    } finally {
      table.close();
    }
  }

  /** Publishes the oldest rows, and waits until there may be more. */
  async #readBatch(table: Table): Promise<void> {
    const { lifecycle, links, logger, options } = this.#node;
    // A node that is apart from the others would publish to its own clients only.
    const mayPublish = lifecycle.isInService && links.outage === undefined;
    const { rows, hasSetAside } = await table.peek(mayPublish, options.messageBytesMax);
    this.#hasSetAside = hasSetAside;
    this.#ready.resolve();
    if (rows.length === 0) {
      this.#recover();
      if (!mayPublish) return await this.#pause(POLL_MS);
      return void await this.#commits.wait(POLL_MS, this.#stopping.signal);
    }

    const claimed = await table.claim(rows), outcome = await this.#batches.publish(claimed ?? []);
    await table.settle(outcome);
    for (const { id, failure } of outcome.setAside) {
      logger.error("set aside a row of the outbox that can never be published", { id, reason: failure });
    }
    if (outcome.error !== undefined) {
      this.#complain(UNPUBLISHED, outcome.error);
      return await this.#pause(this.#backoff.next());
    }
    this.#recover();
    // The holder of the lock looks for rows again afterwards, so this reader need not.
    if (claimed === undefined) {
      await this.#pause(STAND_BACK_MS);
      await this.#commits.wait(POLL_MS - STAND_BACK_MS, this.#stopping.signal);
    }
  }

  async #pause(delayMs: number): Promise<void> {
    await new Bell(this.#node.clock).wait(delayMs, this.#stopping.signal);
  }

  /** Logs each reason once in a row. */
  #complain(warning: Warning, thrown: unknown): void {
    // If a host name has several addresses, the error has only a code.
    const reason = reasonOf(thrown) || String((thrown as { readonly code?: unknown }).code);
    if (reason !== this.#trouble?.reason && !this.#isStopping) {
      this.#node.logger.warn("the rows of the outbox wait, and this node tries again", { reason });
    }
    this.#trouble = { warning, reason };
  }

  #recover(): void {
    if (this.#trouble !== undefined) this.#node.logger.info("the outbox works again");
    this.#trouble = undefined;
    this.#backoff.reset();
  }
}
