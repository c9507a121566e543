/** The interface of the npm package `resumable-stream`, on logs. */
import type { Cluster } from "../../node/contract.ts";
import { systemClock } from "../../lib/clock.ts";
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import { consoleLogger, type Logger } from "../../lib/logger.ts";
import {
  callable,
  checkOptions,
  having,
  LOGGER_RULE,
  type OptionRules,
  text,
  whole,
} from "../../lib/option_rules.ts";
import { RemoteTexts } from "./remote_texts.ts";
import { type KeptTexts, textsIn } from "./texts.ts";

const DAY_MS = 86_400_000;
/** A longer chunk is kept as several entries. */
const ENTRY_CHARACTERS = 16_384;

/** The options of `createResumableStreamContext()`. Give either `cluster` or `url`. */
export interface ResumableStreamOptions {
  /** The node or guest of this process. */
  readonly cluster?: Pick<Cluster, "log"> | undefined;
  /** The address of the cluster's logs, such as `https://example.com/logs`. Without a path, `/logs` is added. */
  readonly url?: string | URL | undefined;
  /** The bearer token for `url`. It must be allowed to read, append and delete. */
  readonly token?: string | undefined;
  /** Keeps a serverless function alive until its stream has ended, such as `after` of Next.js. */
  readonly waitUntil?: ((promise: Promise<unknown>) => void) | null | undefined;
  /** A stream is kept in the log `KEY_PREFIX/ID`, with both parts percent-encoded. Default `resumable-stream`. */
  readonly keyPrefix?: string | undefined;
  /** A stream is forgotten when nobody has used it for this many milliseconds. Default: a day. */
  readonly ttlMs?: number | undefined;
  /** Is told when a stream cannot be kept. Default: the console. */
  readonly logger?: Logger | undefined;
}

type MakeStream = () => ReadableStream<string>;

/** A stream whose producer has failed or died is not done. Its readers get what there is, and then `producer-failed`. */
export interface ResumableStreamContext {
  /** Starts the stream if nobody has, and otherwise resumes it. Resolves with null if it is done. */
  resumableStream(
    streamId: string,
    makeStream: MakeStream,
    skipCharacters?: number,
  ): Promise<ReadableStream<string> | null>;
  /** Resolves with null if the stream is done, and with undefined if there is none. */
  resumeExistingStream(
    streamId: string,
    skipCharacters?: number,
  ): Promise<ReadableStream<string> | null | undefined>;
  /** Starts a stream, in place of any earlier one with this id. As in `resumable-stream`, its starter skips nothing. */
  createNewResumableStream(
    streamId: string,
    makeStream: MakeStream,
    skipCharacters?: number,
  ): Promise<ReadableStream<string> | null>;
  hasExistingStream(streamId: string): Promise<null | true | "DONE">;
}

export const TTL_RULE: OptionRules<{ ttlMs: number }>["ttlMs"] = [
  whole(1_000, 24 * DAY_MS),
  "a whole number of milliseconds, from a second to 24 days",
];
const RULES: OptionRules<ResumableStreamOptions> = {
  cluster: [having("log"), "a cluster"],
  url: [
    (value) => /^(http|ws)s?:\/\/[^/\s?#@]+(\/[^\s?#]*)?$/i.test(String(value).trim()),
    "a URL like https://example.com/logs",
  ],
  token: [(value) => typeof value === "string" && /^\s*[!-~]+\s*$/.test(value), "ASCII text without spaces"],
  waitUntil: [(value) => value === null || callable(value), "a function or null"],
  keyPrefix: [text, "text"],
  ttlMs: TTL_RULE,
  logger: LOGGER_RULE,
};

/**
 * Makes streams of text resumable from any process. The producer goes on when its first reader leaves.
 *
 * @throws FlotillaError `invalid-option`
 */
export function createResumableStreamContext(options: ResumableStreamOptions): ResumableStreamContext {
  checkOptions<ResumableStreamOptions>(options, RULES, ["token"]);
  const { keyPrefix = "resumable-stream", waitUntil, logger = consoleLogger } = options,
    texts = textsOf(options);
  const nameOf = (streamId: string): string => {
    if (text(streamId)) return `${partOf(keyPrefix)}/${partOf(streamId)}`;
    throw new FlotillaError("invalid-option", `the id of a stream must be text, not ${shown(streamId)}`);
  };
  const start = async (name: string, makeStream: MakeStream): Promise<ReadableStream<string> | undefined> => {
    const log = await texts.create(name);
    if (log === undefined) return undefined;
    const { readable, ended } = await produce(makeStream, log.getWriter(), (thrown) => {
      logger.error("a stream cannot be resumed", { log: name, reason: reasonOf(thrown) });
    });
    waitUntil?.(ended);
    return readable;
  };
  const resume = async (
    name: string,
    skip: number | undefined,
  ): Promise<ReadableStream<string> | null | undefined> => {
    const state = await texts.state(name);
    // Numbers from a query are often text or NaN.
    return state &&
      (state === "closed" ? null : reader(texts, name, Math.max(Math.floor(Number(skip)) || 0, 0)));
  };
  return {
    resumableStream: async (id, makeStream, skip) =>
      await start(nameOf(id), makeStream) ?? await resume(nameOf(id), skip) ?? null,
    resumeExistingStream: async (id, skip) => await resume(nameOf(id), skip),
    async createNewResumableStream(id, makeStream) {
      const name = nameOf(id), first = await start(name, makeStream);
      if (first !== undefined) return first;
      await texts.delete(name);
      return await start(name, makeStream) ?? await resume(name, 0) ?? null;
    },
    async hasExistingStream(id) {
      const state = await texts.state(nameOf(id));
      return state === undefined ? null : state === "closed" ? "DONE" : true;
    },
  };
}

function textsOf({ cluster, url, token, ttlMs = DAY_MS }: ResumableStreamOptions): KeptTexts {
  if ((cluster === undefined) === (url === undefined)) {
    throw new FlotillaError(
      "invalid-option",
      "createResumableStreamContext() needs either cluster, or url and token",
    );
  }
  if (cluster !== undefined) return textsIn(cluster, ttlMs);
  const { origin, pathname } = new URL(String(url).trim().replace(/^ws/i, "http"));
  return new RemoteTexts(
    origin + (pathname.replace(/\/+$/, "") || "/logs"),
    token?.trim(),
    ttlMs,
    systemClock,
  );
}

function partOf(name: string): string {
  return encodeURIComponent(name).replace(/^\./, "%2E");
}

/** Copies the source to the log and to the first reader, for as long as one of them takes it. `ended` never rejects. */
async function produce(
  makeStream: MakeStream,
  log: WritableStreamDefaultWriter<string>,
  logFailed: (thrown: unknown) => void,
): Promise<{ readable: ReadableStream<string>; ended: Promise<void> }> {
  let source: { read(): Promise<{ done: boolean; value?: unknown }>; cancel(): Promise<void> },
    first: ReadableStreamDefaultController<string> | undefined;
  let isKept = true;
  const keep = async (write: () => Promise<void>): Promise<void> => {
    if (isKept) await write().catch((thrown) => (isKept = false, logFailed(thrown)));
  };
  try {
    source = makeStream().getReader();
  } catch (thrown) {
    await keep(() => log.abort());
    throw thrown;
  }
  const readable = new ReadableStream<string>({
    start: (controller) => void (first = controller),
    cancel: () => void (first = undefined),
  });
  const copy = async (): Promise<void> => {
    let rest = "";
    for (
      let next = await source.read();
      !next.done && (isKept || first !== undefined);
      next = await source.read()
    ) {
      if (typeof next.value !== "string") {
        const rule = "pipe bytes through a TextDecoderStream";
        throw new FlotillaError(
          "invalid-option",
          `a resumable stream must have text, not ${shown(next.value)}: ${rule}`,
        );
      }
      first?.enqueue(next.value);
      // Half of a surrogate pair cannot be stored, so it waits for the other half.
      for (rest += next.value; !/^[\ud800-\udbff]?$/.test(rest);) {
        const entry = rest.slice(0, ENTRY_CHARACTERS).replace(/[\ud800-\udbff]$/, "");
        rest = rest.slice(entry.length);
        await keep(() => log.write(entry));
      }
    }
    await keep(() => log.close());
    first?.close();
  };
  const ended = copy().catch(async (thrown) => {
    await keep(() => log.abort());
    first?.error(thrown);
  }).then(() => source.cancel()).catch(() => {});
  return { readable, ended };
}

function reader(texts: KeptTexts, name: string, skip: number): ReadableStream<string> {
  const leaving = new AbortController(), chunks = texts.read(name, leaving.signal);
  return new ReadableStream<string>({
    async pull(controller) {
      for (let next = await chunks.next(); !next.done; next = await chunks.next()) {
        const chunk = next.value.slice(skip);
        skip = Math.max(skip - next.value.length, 0);
        if (chunk !== "") return controller.enqueue(chunk);
      }
      controller.close();
    },
    cancel() {
      leaving.abort();
      chunks.return?.().catch(() => {});
    },
    // An error would discard the text that is queued.
  }, { highWaterMark: 0 });
}
