/** What a move of the embedded logs does in Redis: see store/move/README.md. Calls fail as in ../../log/store.ts. */
import { FlotillaError, shown } from "../../../lib/errors.ts";
import type { LogImage, Piece } from "../../log/archive.ts";
import type { StoredEvent } from "../../log/backlogs.ts";
import type { RedisAccess, RunStep } from "../calls/access.ts";
import { imageFields } from "./archive_steps.ts";
import { backlogStep, storedForm } from "./backlogs.ts";
import type { RunInBucket } from "./backlogs.ts";
import { bucketOf, bucketPrefix, BUCKETS, onceKey } from "../calls/keys.ts";
import { plainStep } from "../calls/step.ts";
import { idOfOffset, offsetOfId } from "./steps.ts";

const MARKER_FORMAT = 1;
const MARKER_LUA = `
function steps.get() return redis.call('GET', OWN[1]) or '' end
function steps.id()
  redis.call('SET', OWN[2], whole(latestEra), 'NX')
  return redis.call('GET', OWN[2])
end
function steps.set(step)
  redis.call('SET', OWN[1], step.json)
  return ''
end
`;

/** Says that Redis has all logs of a move. Stored as JSON, with its `format`. */
export interface Marker {
  readonly move: number;
  readonly time: number;
  /** As in the last `Slice` of the embedded store. */
  readonly generation: number;
  readonly eraFloor: number;
  /** The generation of each bucket during the copy. */
  readonly generations: readonly number[];
}

/** What Redis has of a log. The texts are empty if it has nothing. */
export interface Copy {
  readonly version: string;
  readonly stamp: string;
  readonly firstOffset: string;
  readonly lastOffset: string;
  readonly editedAt: number;
  /** The time by Redis's clock. */
  readonly now: number;
}

/** The next entries of a copy, and its new head. */
export interface Extension extends Pick<Piece, "era" | "entries">, Pick<Copy, "stamp" | "editedAt"> {
  readonly image: LogImage;
  readonly holdMs: number | undefined;
  /** Whether the copy begins anew, at the image's `firstOffset`. */
  readonly replaces: boolean;
}

/** A part of what a shard gets: a new token, which empties it, or a consumer's next events, or a holder's arrivals. */
export type ShardPart =
  | { readonly token: string }
  | { readonly consumer: string; readonly events: readonly Omit<StoredEvent, "cursor">[] }
  | { readonly holder: string; readonly arrivals: readonly Uint8Array[] };

/** See `Append.once`. */
export interface OnceKey {
  readonly key: string;
  readonly checksum: number;
  readonly offset: string;
  readonly time: number;
}

type Answer = "foreign" | "changed" | "full" | [
  version: string,
  firstId: string,
  editedAt: number,
  now: number,
];

export class MoveTarget {
  readonly #run: RunInBucket;
  readonly #runAfterLossCheck: RunInBucket;
  readonly #runAtMarker: RunStep;

  constructor(
    access: RedisAccess,
    clusterName: string,
    run: RunInBucket,
    runAfterLossCheck: RunInBucket,
  ) {
    this.#runAfterLossCheck = runAfterLossCheck;
    const logs = bucketPrefix(clusterName, 0);
    this.#run = run;
    this.#runAtMarker = access.open({
      prefix: logs.replace("{0}", "{move}"),
      keys: ["marker", "id"],
      lua: MARKER_LUA,
    });
  }

  /** Leaves out the marker of a later release. Clients are then told that messages may be missing. */
  async marker(): Promise<Marker | undefined> {
    const json = await this.#runAtMarker({
      ...plainStep(undefined, { kind: "get" }, String),
      action: "use the logs",
    });
    const marker = json === "" ? undefined : JSON.parse(json) as Marker & { readonly format: number };
    return marker?.format === MARKER_FORMAT ? marker : undefined;
  }

  /** Resolves with a text that only this database has, until it is emptied. */
  id(): Promise<string> {
    return this.#runAtMarker(plainStep(undefined, { kind: "id" }, String));
  }

  async setMarker(marker: Marker): Promise<void> {
    const fields = { kind: "set", json: JSON.stringify({ format: MARKER_FORMAT, ...marker }) };
    await this.#runAtMarker({
      ...plainStep(undefined, fields, String),
      action: "complete the move",
      isWrite: true,
    });
  }

  /** Whether Redis has the marker of a move, and has lost no writes since the copy began. */
  async hasAll(move: number): Promise<boolean> {
    const marker = await this.marker();
    return marker?.move === move && String(marker.generations) === String(await this.generations());
  }

  generations(): Promise<number[]> {
    const step = plainStep(undefined, { kind: "holding" }, (_, { checkResult }) => checkResult.generation);
    return Promise.all(Array.from({ length: BUCKETS }, (_, bucket) => this.#runAfterLossCheck(bucket, step)));
  }

  /** Resolves with undefined if Redis has a log of this name that is no copy of this move. */
  async inspect(move: number, name: string): Promise<Copy | undefined> {
    const answer = await this.#run(bucketOf(name), plainStep(name, { kind: "inspectCopy", move }, asAnswer));
    return answer === "foreign" ? undefined : this.#copyOf(answer, name);
  }

  /**
   * Changes a copy if it is still as `known`. Null deletes it. A copy that has disappeared can only be replaced. Also
   * rejects with `conflict` and `store-full`.
   */
  async extend(move: number, name: string, known: Copy, extension: Extension | null): Promise<Copy> {
    const fields = { kind: "extendCopy", move, version: known.version, ...extension && fieldsOf(extension) };
    const entries = extension?.entries.map(({ bytes }) => bytes) ?? [];
    const bytes = entries.reduce((sum, { length }) => sum + length, 0);
    const step = { ...plainStep(name, fields, asAnswer), isWrite: true, entries, bytes };
    return this.#copyOf(await this.#run(bucketOf(name), step), name);
  }

  /** Resolves with the token of the latest copy of the backlogs in a shard, or with an empty text. */
  tokenOf(shard: number): Promise<string> {
    return this.#run(shard, plainStep(undefined, { kind: "copyToken" }, String));
  }

  /** Changes a shard if it still has the `expected` token. Also rejects with `store-full`. */
  async fill(shard: number, expected: string, part: ShardPart): Promise<void> {
    const fields = { kind: "copyBacklogs", expected, ...part, events: undefined, arrivals: undefined };
    const entries = "events" in part ? part.events.map(storedForm) : "arrivals" in part ? part.arrivals : [];
    const { outcome } = await this.#run(shard, backlogStep(fields, entries));
    if (outcome !== "done") this.#copyOf(outcome === "full" ? outcome : "changed", "the backlogs");
  }

  async remember(name: string, remembered: readonly OnceKey[]): Promise<void> {
    const keys = remembered.map(({ offset, ...once }) => ({ ...once, id: idOfOffset(offset) }));
    await this.#run(bucketOf(name), { ...backlogStep({ kind: "copyOnce", keys }), ownKey: onceKey(name) });
  }

  conflictOf(name: string): FlotillaError {
    const remedy =
      "to move the embedded logs, use an empty Redis or database; to use those in Redis, start anew with empty folders";
    return new FlotillaError(
      "conflict",
      `Redis already has another log with the name ${shown(name)}; ${remedy}`,
    );
  }

  #copyOf(answer: Answer, name: string): Copy {
    if (answer === "foreign") throw this.conflictOf(name);
    if (answer === "full") throw new FlotillaError("store-full", "Redis is full; raise its maxmemory");
    if (answer === "changed") {
      throw new FlotillaError("unavailable", `the copy of ${shown(name)} has changed in Redis`);
    }
    const [version, firstId, editedAt, now] = answer, [stamp = "", lastId = ""] = version.split(" ");
    return {
      version,
      stamp,
      firstOffset: offsetOfId(firstId),
      lastOffset: offsetOfId(lastId),
      editedAt,
      now,
    };
  }
}

function asAnswer(answer: unknown): Answer {
  return answer as Answer;
}

function fieldsOf({ image, holdMs, replaces, entries, ...rest }: Extension): object {
  const { head, producers } = imageFields(image);
  return {
    ...rest,
    producers,
    head: { ...head, holdMs },
    start: replaces ? { ...head, writtenAt: undefined } : undefined,
    sizes: entries.map(({ bytes }) => bytes.byteLength),
    times: entries.map(({ time }) => time),
  };
}
