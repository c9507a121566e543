/** The requests that change a log: create, append, close, stop and delete. */
import { Checksum } from "../../lib/codec/checksum.ts";
import { cutText } from "../../lib/codec/cut_text.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { FAILURE_BYTES_MAX } from "../../store/log/logs.ts";
import { BYTES_TYPE, checkProducer, settingsOf } from "../../store/log/options.ts";
import { offsetOfAppend } from "../../store/log/refusals.ts";
import {
  type Append,
  type Closing,
  type LogSettings,
  type LogStore,
  mediaTypeOf,
  type ProducerMark,
  type Written,
} from "../../store/log/store.ts";
import { errorResponse } from "../sockets/errors.ts";
import { decoded } from "../sockets/plain_path.ts";
import { wholeNumber } from "../api/input.ts";
import { type BodyLimits, entriesOf } from "./messages.ts";
import { TAIL } from "./pages.ts";

const STREAM_SEQ_CHARS_MAX = 256;
const HOLD_SECONDS_MAX = 86_400;
/** The pauses of a batch that has overtaken the first one of its epoch, in ms. */
const OVERTAKING_MS = [20, 80, 300, 600];
const PRODUCER_HEADERS = ["producer-id", "producer-epoch", "producer-seq"] as const;
const RFC_3339 = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/i;

/** `PUT`: creates a log, or confirms that it exists with the same settings. */
export async function create(
  store: LogStore,
  name: string,
  { url, headers }: Request,
  body: Bytes,
  limits: BodyLimits,
): Promise<Response> {
  const settings = settingsIn(headers), close = closingIn(headers), { contentType } = settings;
  const written = await store.write(name, {
    kind: "create",
    settings,
    entries: entriesOf(body, contentType, limits),
    close,
  });
  offsetOfAppend(written, `create the log ${shown(name)}`);
  if (written.outcome === "done") {
    const location = url.split("?", 1)[0] as string;
    return new Response(null, {
      status: 201,
      headers: { ...tailOf(written), "content-type": contentType, location },
    });
  }
  const { info } = await store.read(name, TAIL);
  if (
    info !== undefined && mediaTypeOf(info.contentType) === mediaTypeOf(contentType) &&
    info.ttlMs === settings.ttlMs && info.expiresAt === settings.expiresAt &&
    written.isClosed === (close !== undefined)
  ) return new Response(null, { headers: { ...tailOf(written), "content-type": info.contentType } });
  const why =
    "it exists with another Content-Type, Stream-TTL, Stream-Expires-At or Stream-Closed; HEAD shows them";
  return errorResponse(409, "conflict", `cannot create the log ${shown(name)}: ${why}`);
}

/** `POST`: appends the body, closes the log, or does both. */
export async function append(
  store: LogStore,
  name: string,
  { headers }: Request,
  body: Bytes,
  limits: BodyLimits,
  clock: Clock,
): Promise<Response> {
  const action = `append to the log ${shown(name)}`,
    malformed = (why: string): FlotillaError => new FlotillaError("malformed", `cannot ${action}: ${why}`);
  const close = closingIn(headers), contentType = headers.get("content-type") ?? "";
  const version = headers.get("stream-seq") ?? undefined,
    holdMs = holdIn(headers),
    hasNoData = (close ?? holdMs) !== undefined && body.byteLength === 0;
  const entries = entriesOf(body, contentType, limits);
  if (!hasNoData && entries.length === 0) throw malformed("the body is empty, or an empty array");
  if (!hasNoData && contentType === "") throw malformed("send the log's type as Content-Type");
  if (version !== undefined && version.length > STREAM_SEQ_CHARS_MAX) {
    throw malformed(`Stream-Seq may have at most ${STREAM_SEQ_CHARS_MAX} characters, not ${version.length}`);
  }
  const producer = producerIn(headers, entries),
    mediaType = hasNoData ? undefined : mediaTypeOf(contentType);
  const write: Append = { kind: "append", entries, mediaType, producer, version, holdMs, close };
  let written = await store.write(name, write);
  // Producers send several batches at once. They repeat one that came too early, but not at the start of an epoch.
  for (const pauseMs of OVERTAKING_MS) {
    if (written.outcome !== "gap" || (written.producer ?? producer)?.epoch === producer?.epoch) break;
    await sleep(clock, pauseMs);
    written = await store.write(name, write);
  }

  const { outcome, producer: latest = outcome === "done" ? producer : undefined } = written;
  const refuse = (status: number, why: string, headers?: Record<string, string>): Response =>
    errorResponse(status, outcome === "closed" ? "closed" : "conflict", `cannot ${action}: ${why}`, headers);
  // The protocol's own producer takes each 409 for a gap, and repeats the batch for ever unless its number is expected.
  const noGap = producer && { "producer-expected-seq": `${producer.sequence}` };
  switch (outcome) {
    case "closed":
      if (hasNoData && close !== undefined && producer === undefined) break;
      return refuse(409, "it is closed", { ...tailOf(written), ...noGap });
    case "wrong-type":
      return refuse(409, `its type is not ${shown(contentType)}; HEAD shows it`, noGap);
    case "out-of-order":
      return refuse(409, `Stream-Seq ${shown(version)} does not sort after all earlier ones`);
    case "fenced":
      return refuse(403, `its producer has the higher epoch ${latest?.epoch}`, {
        "producer-epoch": `${latest?.epoch}`,
      });
    case "gap": {
      if (latest !== undefined && latest.epoch !== producer?.epoch) {
        return refuse(400, `a new epoch must begin with Producer-Seq 0, not ${producer?.sequence}`);
      }
      const expected = `${(latest?.sequence ?? -1) + 1}`, received = `${producer?.sequence}`;
      const headers = { "producer-expected-seq": expected, "producer-received-seq": received };
      return refuse(409, `Producer-Seq must be ${expected}, not ${received}`, headers);
    }
    case "not-found":
    case "full":
      // Throws the same error as for `cluster.log()`.
      offsetOfAppend(written, action);
  }
  const status = outcome === "done" && producer !== undefined && !hasNoData ? 200 : 204;
  const known: Record<string, string> | undefined = latest &&
    { "producer-epoch": `${latest.epoch}`, "producer-seq": `${latest.sequence}` };
  return new Response(null, { status, headers: { ...tailOf(written), ...known } });
}

/** `POST ?stop`: asks the producer to stop. */
export async function stop(store: LogStore, name: string): Promise<Response> {
  offsetOfAppend(await store.write(name, { kind: "stop" }), `stop the log ${shown(name)}`);
  return new Response(null, { status: 202 });
}

/** `DELETE` */
export async function remove(store: LogStore, name: string): Promise<Response> {
  offsetOfAppend(await store.write(name, { kind: "delete" }), `delete the log ${shown(name)}`);
  return new Response(null, { status: 204 });
}

function tailOf({ offset, isClosed }: Written): Record<string, string> {
  return { "stream-next-offset": offset, ...isClosed && { "stream-closed": "true" } };
}

function settingsIn(headers: Headers): LogSettings {
  const ttl = headers.get("stream-ttl"), expires = headers.get("stream-expires-at");
  const refuse = (message: string): never => {
    throw new FlotillaError("malformed", message);
  };
  if (ttl !== null && expires !== null) refuse("send either Stream-TTL or Stream-Expires-At, not both");
  if (ttl !== null && !/^(0|[1-9]\d{0,8})$/.test(ttl)) {
    refuse(`Stream-TTL must be whole seconds of at most 9 digits, without leading zeros, not ${shown(ttl)}`);
  }
  const expiresAt = expires === null ? undefined : RFC_3339.test(expires) ? Date.parse(expires) : NaN;
  if (expiresAt !== undefined && !(expiresAt >= 0)) {
    refuse(`Stream-Expires-At must be a time such as 2030-01-31T12:00:00Z, not ${shown(expires)}`);
  }
  const ttlMs = ttl === null ? undefined : Math.max(Number(ttl) * 1_000, 1);
  return { ...settingsOf({ contentType: headers.get("content-type") || BYTES_TYPE, ttlMs }), expiresAt };
}

function closingIn(headers: Headers): Closing | undefined {
  const failure = headers.get("flotilla-failure");
  if (failure !== null) return { failure: cutText(decoded(failure) ?? failure, FAILURE_BYTES_MAX) };
  return headers.get("stream-closed")?.toLowerCase() === "true" ? { failure: null } : undefined;
}

function holdIn(headers: Headers): number | undefined {
  const seconds = headers.get("flotilla-hold");
  return seconds === null ? undefined : 1_000 * wholeNumber("Flotilla-Hold", seconds, 1, HOLD_SECONDS_MAX);
}

function producerIn(headers: Headers, entries: readonly Bytes[]): ProducerMark | undefined {
  const [id = null, epoch = null, sequence = null] = PRODUCER_HEADERS.map((header) => headers.get(header));
  if ((id ?? epoch ?? sequence) === null) return undefined;
  if (id === null || epoch === null || sequence === null) {
    throw new FlotillaError("malformed", "send Producer-Id, Producer-Epoch and Producer-Seq together");
  }
  const producer = {
    id,
    epoch: wholeNumber("Producer-Epoch", epoch),
    sequence: wholeNumber("Producer-Seq", sequence),
  };
  checkProducer(producer);
  const checksum = new Checksum();
  for (const entry of entries) checksum.update(entry);
  return { ...producer, checksum: checksum.value };
}
