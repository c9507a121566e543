import { channelAudience } from "../channel/audiences.ts";
import { type Publication, publicationOf } from "../channel/history/page.ts";
import { AS_SUBSCRIBER, encodeEntries, LOG_TOPIC, type LogRequest } from "../client_protocol/logs.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { Bytes } from "../lib/bytes.ts";
import { FlotillaError, shown } from "../lib/errors.ts";
import { Scheduler } from "../load/scheduler.ts";
import { checkPageSize, offsetIn } from "../log/options.ts";
import { withoutDetails } from "../log/refusals.ts";
import type { ClientRights } from "./client_rights.ts";
import { LogReader } from "./log_reader.ts";
import type { RequestWindow } from "./request_window.ts";
import type { Serving } from "./serving.ts";

/** How many logs a connection may read at once. */
export const READERS_MAX = 100;
/** The size of a page of earlier entries for a client. */
export const CLIENT_PAGE_BYTES_MAX = 1_048_576;
/** What a client is charged for a search in a log, and for each entry and each KiB of a page. */
const SEARCH_STEPS = 100;
const PAGE_STEPS = 4;

interface LogUser {
  readonly serving: Serving;
  readonly rights: ClientRights;
  readonly window: RequestWindow;
  readonly connectionId: string;
  /** Undefined once the connection has ended. */
  outbox(): Outbox | undefined;
}

/** Handles one client's requests about histories and logs. */
export class ClientLogs {
  readonly #client: LogUser;
  readonly #readers = new Map<number, LogReader>();
  /** A page may have a megabyte, so a client gets one at a time. */
  #paging: Promise<unknown> = Promise.resolve();
  /** Settles when the latest append has its right and its place in the store's queue. */
  #appending: Promise<unknown> = Promise.resolve();

  constructor(client: LogUser) {
    this.#client = client;
  }

  /** Rejects with the error to send to the client. */
  async answer(topic: number, request: LogRequest): Promise<string | Bytes> {
    const { serving: { channels, logs }, rights, connectionId } = this.#client, { name, count } = request;
    const offset = request.offset === "" ? undefined : request.offset;
    if (topic === LOG_TOPIC.resume) return await this.#resume(request);
    if (topic === LOG_TOPIC.history) {
      const isNewest = request.number === AS_SUBSCRIBER && offset === undefined;
      await rights.check(isNewest ? "subscribe" : "history", name);
      channels.histories.demand(channelAudience(name));
      return await this.#page(async () =>
        (await channels.histories.page(channelAudience(name), count, offset, CLIENT_PAGE_BYTES_MAX))
          .filter(({ except }) => except !== connectionId)
      );
    }
    if (!logs.clients) {
      const rule = "the server must set the option logs: { clients: true } (--client-logs)";
      throw new FlotillaError("unsupported", `cannot use the log ${shown(name)}: ${rule}`);
    }
    switch (topic) {
      case LOG_TOPIC.read:
        return await this.#read(request);
      case LOG_TOPIC.credit:
        if (count === 0) this.#readers.get(request.number)?.end();
        else this.#readers.get(request.number)?.credit(count);
        return "";
      case LOG_TOPIC.last:
        await rights.check("read", name);
        return await this.#page(async () =>
          (await logs.page(name, count, offset, CLIENT_PAGE_BYTES_MAX)).map(publicationOf)
        );
      case LOG_TOPIC.append:
        return await this.#append(request);
      default:
        await rights.check("stop", name);
        await logs.log(name).stop().catch(hide);
        return "";
    }
  }

  /** Must be called when the client has new credentials. Ends the readers that these do not allow. */
  renewed(): void {
    for (const reader of this.#readers.values()) {
      this.#client.rights.check("read", reader.name).catch((error: FlotillaError) => reader.end(error));
    }
  }

  ended(): void {
    for (const reader of this.#readers.values()) reader.end();
  }

  #admit(): Promise<void> | undefined {
    return Scheduler.of(this.#client.serving.clock).admit(
      "request",
      this.#client.rights.requests,
      SEARCH_STEPS,
    );
  }

  /** Needs no right of its own: a subscriber may have all that its channel keeps. */
  async #resume({ name, offset, count, number }: LogRequest): Promise<string> {
    if (offset === "") checkPageSize(count, "last");
    else offsetIn(offset, "after");
    await this.#admit();
    const outbox = this.#client.outbox();
    const subscriber = outbox && this.#client.serving.channels.histories.subscriberOf(name, outbox);
    if (subscriber === undefined) {
      throw new FlotillaError("not-found", "cannot resume: there is no such subscription");
    }
    subscriber.resume(offset, count, number);
    return "";
  }

  #page(read: () => Promise<Publication[]>): Promise<Bytes> {
    const page = this.#paging.then(async () => {
      await this.#admit();
      if (this.#client.outbox() === undefined) throw connectionLost();
      const entries = await read().catch(hide), frame = encodeEntries("", "", "", entries);
      this.#client.rights.requests.charge((entries.length + (frame.byteLength >> 10)) * PAGE_STEPS);
      return frame;
    });
    this.#paging = page.then(() => {}, () => {});
    return page;
  }

  async #read({ name, number, offset, count }: LogRequest): Promise<string> {
    const { serving, rights, window } = this.#client, after = offsetIn(offset || undefined, "after");
    const outbox = this.#client.outbox();
    if (outbox === undefined) throw connectionLost();
    if (this.#readers.has(number) || this.#readers.size >= READERS_MAX || !window.take(0)) {
      const why =
        `this connection reads ${this.#readers.size} logs, and may read ${READERS_MAX} unless the node is overloaded`;
      throw new FlotillaError("backpressure", `cannot read the log ${shown(name)}: ${why}`);
    }
    // Registers the reader at once, so that the client can end it while `authorize` decides.
    const reader = new LogReader(serving, outbox, number, name);
    this.#readers.set(number, reader);
    const forget = (): void => {
      this.#readers.delete(number);
      window.give(0);
    };
    try {
      await this.#admit();
      await rights.check("read", name);
    } catch (thrown) {
      forget();
      throw thrown;
    }
    void reader.run(after, count === 0).then(forget);
    return "";
  }

  /** Keeps the order of the appends, although their checks may finish in another. */
  async #append({ name, data }: LogRequest): Promise<string> {
    const { rights, serving } = this.#client;
    const begun = this.#appending.then(() => rights.check("append", name))
      .then(() => ({ appended: serving.logs.log(name).append(data).catch(hide) }));
    this.#appending = begun.then(() => {}, () => {});
    return (await (await begun).appended).offset;
  }
}

function hide(thrown: unknown): never {
  throw withoutDetails(thrown);
}

function connectionLost(): FlotillaError {
  return new FlotillaError("node-lost", "cannot read a log: the connection was lost");
}
