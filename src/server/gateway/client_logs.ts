import { channelAudience } from "../../delivery/channel/audiences.ts";
import { type Publication, publicationOf } from "../../delivery/channel/history/page.ts";
import { restartOf } from "../../delivery/channel/history/positions.ts";
import type { Subscriber } from "../../delivery/channel/history/subscriber.ts";
import type { Outbox } from "../../delivery/connection/outbox.ts";
import { FlotillaError, hasCode, reasonOf, shown } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { isMessage, TOMBSTONE } from "../../store/log/deletions.ts";
import { checkPageSize, offsetIn } from "../../store/log/options.ts";
import { SLICE_ENTRIES } from "../../store/log/reading.ts";
import { isPassing, withoutDetails } from "../../store/log/refusals.ts";
import type { StoredEntry } from "../../store/log/store.ts";
import { DONE, type LogCall, type Result } from "../../protocol/commands.ts";
import type { ClientRights } from "./client_rights.ts";
import { LogReader } from "./log_reader.ts";
import { limitOf, mayReadPast, warnOfLast } from "./past.ts";
import type { RequestWindow } from "./request_window.ts";
import type { Node } from "../../node/node.ts";

/** How many logs a connection may read at once. */
export const READERS_MAX = 100;
/** The size of a page of earlier entries for a client. */
export const CLIENT_PAGE_BYTES_MAX = 1_048_576;
/** What a client is charged for a search in a log, and for each entry and each KiB of a page. */
const SEARCH_STEPS = 100;
const PAGE_STEPS = 4;

type CallOf<Kind> = Extract<LogCall, { readonly kind: Kind }>;
type Page = Extract<Result, { readonly kind: "page" | "gap" }>;

interface LogUser {
  readonly node: Node;
  readonly rights: ClientRights;
  readonly window: RequestWindow;
  readonly connectionId: string;
  /** Undefined once the connection has ended. */
  outbox(): Outbox | undefined;
  /** See `Standing.decision`. */
  decision(): Promise<void> | undefined;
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
  async answer(call: LogCall): Promise<Result> {
    const { node: { channels, logs }, rights, connectionId } = this.#client;
    if (call.kind === "resume") return await this.#resume(call);
    if (call.kind === "select") {
      const read = async (): Promise<Page> => ({ kind: "page", entries: await call.read() });
      if (call.asSubscriber) return await this.#page(read);
      const checkRight = (): Promise<unknown> => rights.check("history", call.name);
      await checkRight();
      channels.histories.demand(channelAudience(call.name));
      return await this.#page(read, checkRight);
    }
    if (call.kind === "history" || call.kind === "later") {
      const audience = channelAudience(call.name);
      const checkRight = (): Promise<unknown> =>
        rights.check(call.asSubscriber ? "subscribe" : "history", call.name);
      await checkRight();
      channels.histories.demand(audience);
      if (call.kind === "later") return await this.#page(await this.#laterPage(call), checkRight);
      const notBefore = call.asSubscriber ? await this.#limitOfNewest(call.name) : "";
      if (notBefore === undefined) return { kind: "page", entries: [] };
      return await this.#page(async () => {
        const { entries, eraFloor } = await channels.histories.page(
          audience,
          call.last,
          call.before,
          CLIENT_PAGE_BYTES_MAX,
        );
        const isFor = ({ except, offset }: Publication): boolean =>
          except !== connectionId && offset > notBefore;
        return { kind: "page", entries: entries.map(publicationOf).filter(isFor), eraFloor };
      }, checkRight);
    }
    const { name } = call;
    if (!logs.clients) {
      const rule = "the server must set the option logs: { clients: true } (--client-logs)";
      throw new FlotillaError("unsupported", `cannot use the log ${shown(name)}: ${rule}`);
    }
    switch (call.kind) {
      case "read":
        return await this.#read(call);
      case "credit":
        if (call.bytes === 0) this.#readers.get(call.reader)?.end();
        else this.#readers.get(call.reader)?.credit(call.bytes);
        return DONE;
      case "last": {
        const checkRight = (): Promise<unknown> => rights.check("read", name);
        await checkRight();
        return await this.#page(
          async () => ({
            kind: "page",
            entries: (await logs.page(name, call.last, call.before, CLIENT_PAGE_BYTES_MAX)).map(
              publicationOf,
            ),
          }),
          checkRight,
        );
      }
      case "append":
        return await this.#append(call);
      case "stop":
        await rights.check("stop", name);
        await logs.log(name).stop().catch(hide);
        return DONE;
    }
  }

  /** Must be called when the client's rights may have changed. Ends the readers that are no longer allowed. */
  async recheck(): Promise<void> {
    const checks = Array.from(
      this.#readers.values(),
      (reader) =>
        this.#client.rights.check("read", reader.name).catch((error: FlotillaError) => reader.end(error)),
    );
    await Promise.all(checks);
  }

  ended(): void {
    for (const reader of this.#readers.values()) reader.end();
  }

  #admit(entries = 0): Promise<void> | undefined {
    return Scheduler.of(this.#client.node.clock).admit(
      "request",
      this.#client.rights.requests,
      SEARCH_STEPS + entries * PAGE_STEPS,
    );
  }

  #subscriberOf(audience: string): Subscriber | undefined {
    const outbox = this.#client.outbox();
    return outbox && this.#client.node.channels.histories.subscriberOf(audience, outbox);
  }

  /** Resolves with the offset after which the client may have a channel's newest messages, or with undefined for none. */
  async #limitOfNewest(channel: string): Promise<string | undefined> {
    const { node, rights } = this.#client;
    const audience = channelAudience(channel);
    if (node.channels.histories.rules.isLatest(audience) || await mayReadPast(rights, channel)) return "";
    warnOfLast(node, channel);
    return (await this.#subscriberOf(audience)?.findStart())?.offset;
  }

  /** Resolves with the function that reads the page, once it is known how far back the client may read. */
  async #laterPage({ name, after, limit, asSubscriber }: CallOf<"later">): Promise<() => Promise<Page>> {
    const { node, rights, connectionId } = this.#client;
    const audience = channelAudience(name);
    const notBefore = asSubscriber
      ? await limitOf(this.#demandSubscriber(audience), rights, after) ?? ""
      : "";
    const isWanted = (entry: StoredEntry): boolean =>
      isMessage(entry)
        ? publicationOf(entry).except !== connectionId
        : asSubscriber && entry.bytes[0] !== TOMBSTONE;
    return async () => {
      const opened = await node.channels.histories.after(audience, after || undefined, limit, isWanted);
      // Only an entry shows where a position is: a made-up one can sort late and still stand for an early place.
      if (opened.entries.some(({ offset }) => offset <= notBefore)) return { kind: "gap", offset: notBefore };
      if (opened.isGap) return { kind: "gap", offset: restartOf(opened) };
      const entries = opened.entries.map((entry) => ({
        ...publicationOf(entry),
        isNotice: !isMessage(entry),
      }));
      return { kind: "page", entries, eraFloor: opened.eraFloor ?? 0 };
    };
  }

  #demandSubscriber(audience: string): Subscriber {
    const subscriber = this.#subscriberOf(audience);
    if (subscriber !== undefined) return subscriber;
    throw new FlotillaError("not-found", "cannot resume: there is no such subscription");
  }

  async #resume({ feed, after, last, token, start }: CallOf<"resume">): Promise<Result> {
    if (after === undefined) checkPageSize(last, "last");
    else offsetIn(after, "after");
    await this.#admit(after === undefined ? Math.min(last, SLICE_ENTRIES) : 0);
    const subscriber = this.#demandSubscriber(feed);
    const number = ++subscriber.resumes;
    await subscriber.bring(start).catch(askToRepeat);
    const notBefore = await limitOf(subscriber, this.#client.rights, after).catch(askToRepeat);
    if (after === undefined && notBefore !== undefined) warnOfLast(this.#client.node, feed.slice(1));
    const from = after === undefined ? { last, notBefore } : { after, notBefore };
    if (number === subscriber.resumes) subscriber.resume(from, token);
    return DONE;
  }

  /** A page may wait for long, so `checkRight` is called when it has been read. */
  #page(read: () => Promise<Page>, checkRight?: () => Promise<unknown>): Promise<Result> {
    const page = this.#paging.then(async (): Promise<Result> => {
      await this.#admit();
      if (this.#client.outbox() === undefined) throw connectionLost();
      const found = await read().catch(hide);
      const entries = found.kind === "page" ? found.entries : [];
      const bytes = entries.reduce((sum, { payload }) => sum + payload.byteLength, 0);
      this.#client.rights.requests.charge((entries.length + (bytes >> 10)) * PAGE_STEPS);
      await this.#client.decision();
      await checkRight?.();
      return found;
    });
    this.#paging = page.then(() => {}, () => {});
    return page;
  }

  async #read({ name, reader: number, after: offset, isLive }: CallOf<"read">): Promise<Result> {
    const { node, rights, window } = this.#client, after = offsetIn(offset, "after");
    const outbox = this.#client.outbox();
    if (outbox === undefined) throw connectionLost();
    if (this.#readers.has(number) || this.#readers.size >= READERS_MAX || !window.take(0)) {
      const why =
        `this connection reads ${this.#readers.size} logs, and may read ${READERS_MAX} unless the node is overloaded`;
      throw new FlotillaError("backpressure", `cannot read the log ${shown(name)}: ${why}`);
    }
    // Registers the reader at once, so that the client can end it while `authorize` decides.
    const reader = new LogReader(node, outbox, number, name);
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
    void reader.run(after, isLive).then(forget);
    return DONE;
  }

  /** Keeps the order of the appends, although their checks may finish in another. */
  async #append({ name, data }: CallOf<"append">): Promise<Result> {
    const { rights, node } = this.#client;
    const begun = this.#appending.then(() => rights.check("append", name))
      .then(() => ({ appended: node.logs.log(name).append(data).catch(hide) }));
    this.#appending = begun.then(() => {}, () => {});
    return { kind: "appended", offset: (await (await begun).appended).offset };
  }
}

function hide(thrown: unknown): never {
  throw withoutDetails(thrown);
}

/** The SDKs repeat a `resume` only after `backpressure`. A gap would be the wrong answer while `authorize` is failing. */
function askToRepeat(thrown: unknown): never {
  if (isPassing(thrown)) throw new FlotillaError("backpressure", "cannot resume: the store is away");
  throw hasCode(thrown, "handler-failed") ? new FlotillaError("backpressure", reasonOf(thrown)) : thrown;
}

function connectionLost(): FlotillaError {
  return new FlotillaError("node-lost", "cannot read a log: the connection was lost");
}
