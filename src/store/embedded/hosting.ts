/** Lets peers use the logs through this node: guests, nodes without Raft, and members whose copy is out of service. */
import { type Codec, FLAG, list, record } from "../../lib/codec/codec.ts";
import { NameMap } from "../../lib/collections/name_map.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import type { Session } from "../../peers/link/contract.ts";
import type { LogArchive, LogSummary } from "../log/archive.ts";
import type { ListQuery, LogStore, Query, Slice, Write, Written } from "../log/store.ts";
import { CENSUS, LEASE_TABLE_TOPIC, PENDING } from "./backlog_views.ts";
import { errorOf } from "../../peers/rpc/errors.ts";
import { type Calls, NOTHING, type Topic } from "../../peers/rpc/log_calls.ts";
import {
  CHANGES,
  type NamedChange,
  NUMBER,
  optional,
  QUERY,
  SLICE,
  SUMMARY,
  TEXT,
  WRITTEN,
} from "./codecs.ts";
import { answerOf, TIME } from "./time.ts";

const DETAILS = record<Pick<Written, "deleted" | "isCrowded">>({
  deleted: optional(NUMBER),
  isCrowded: optional(FLAG),
});
const WHOLE_WRITTEN: Codec<Written> = {
  write(writer, written) {
    WRITTEN.write(writer, written);
    DETAILS.write(writer, written);
  },
  read: (reader) => Object.assign(WRITTEN.read(reader), DETAILS.read(reader)),
};

const RESULT: Codec<Written | FlotillaError> = {
  write(writer, result) {
    FLAG.write(writer, result instanceof FlotillaError);
    if (!(result instanceof FlotillaError)) return WHOLE_WRITTEN.write(writer, result);
    writer.text(result.code);
    writer.text(result.message);
  },
  read: (reader) =>
    FLAG.read(reader)
      ? errorOf({ code: TEXT.read(reader), message: TEXT.read(reader) })
      : WHOLE_WRITTEN.read(reader),
};

export const WRITE: Topic<readonly NamedChange[], readonly (Written | FlotillaError)[]> = {
  number: 20,
  action: "write to a log",
  argument: CHANGES,
  result: list(RESULT),
};
/** Like `WRITE`, for writes that make room. */
export const WRITE_TO_ERASE: typeof WRITE = { ...WRITE, number: 28 };
export const READ: Topic<{ readonly name: string; readonly query: Query }, Slice> = {
  number: 6,
  action: "read a log",
  argument: record({ name: TEXT, query: QUERY }),
  result: SLICE,
};
export const LIST: Topic<ListQuery, readonly string[]> = {
  number: 7,
  action: "list the logs",
  argument: record<ListQuery>({ prefix: TEXT, after: TEXT, limit: NUMBER }),
  result: list(TEXT),
};
export const SURVEY: Topic<ListQuery, readonly LogSummary[]> = { ...LIST, number: 21, result: list(SUMMARY) };

function notice<Argument>(number: number, argument: Codec<Argument>): Topic<Argument, void> {
  return { number, action: "watch a log", argument, result: NOTHING };
}

export const WATCH: Topic<string, void> = notice(8, TEXT);
export const UNWATCH: Topic<string, void> = notice(9, TEXT);
/** From the host: a watched log has changed. */
export const CHANGED: Topic<string, void> = notice(10, TEXT);
/** From the host: it is out of service, and has ended all watches. */
export const GONE: Topic<void, void> = notice(11, NOTHING);

/** The logs that a node offers to its peers. */
export interface Hosted extends Omit<LogStore, "start" | "stop"> {
  readonly archive: Pick<LogArchive, "survey" | "backlogs">;
}

export class Hosting {
  readonly #calls: Calls;
  readonly #writing = new Set<Promise<unknown>>();
  readonly #watches = new Map<Session, NameMap<Unsubscribe>>();

  /** `serving` returns the logs while peers may use them. */
  constructor(calls: Calls, serving: () => Hosted | undefined) {
    this.#calls = calls;
    const copy = (): Hosted => serving() ?? refuse();
    for (const topic of [WRITE, WRITE_TO_ERASE]) {
      calls.handle(topic, (changes) => {
        const logs = copy();
        const results = Promise.all(
          changes.map(({ name, change }) => {
            const write = topic === WRITE_TO_ERASE ? { ...change, makesRoom: true } : change;
            return logs.write(name, write as Write).catch((error: FlotillaError) => error);
          }),
        );
        this.#writing.add(results);
        return results.finally(() => this.#writing.delete(results));
      });
    }
    calls.handle(READ, ({ name, query }) => copy().read(name, query));
    calls.handle(TIME, () => answerOf(copy().timeOf?.("")));
    calls.handle(SURVEY, (query) => copy().archive.survey(query));
    calls.handle(LEASE_TABLE_TOPIC, (isFresh) => copy().archive.backlogs.leaseTable(isFresh));
    calls.handle(PENDING, (query) => copy().archive.backlogs.pending(query));
    calls.handle(CENSUS, (query) => copy().archive.backlogs.census(query));
    calls.handle(LIST, (query) => copy().list(query));
    calls.handle(WATCH, (name, from) => {
      if (serving() === undefined) return calls.tell(from, GONE, undefined);
      const watches = this.#watches.get(from) ?? new NameMap();
      this.#watches.set(from, watches);
      if (!watches.has(name)) watches.set(name, copy().watch(name, () => calls.tell(from, CHANGED, name)));
    });
    calls.handle(UNWATCH, (name, from) => {
      this.#watches.get(from)?.get(name)?.();
      this.#watches.get(from)?.delete(name);
    });
    calls.downListeners.push((session) => this.#end(session));
  }

  /** Returns a function that says whether all writes that peers have sent until now have their result. */
  mark(): () => boolean {
    const earlier = [...this.#writing];
    return () => earlier.every((results) => !this.#writing.has(results));
  }

  /** Sends the peers that watch logs here to another host. */
  dismissAll(): void {
    for (const session of this.#watches.keys()) {
      this.#end(session);
      this.#calls.tell(session, GONE, undefined);
    }
  }

  #end(session: Session): void {
    for (const unwatch of this.#watches.get(session)?.values() ?? []) unwatch();
    this.#watches.delete(session);
  }
}

function refuse(): never {
  throw new FlotillaError("unavailable", "cannot use the logs of a peer: its copy is out of service");
}
