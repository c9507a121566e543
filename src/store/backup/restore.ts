import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import { ERAS_PER_MS, offsetOf } from "../../lib/offset.ts";
import { checkOptions, oneOf, type OptionRules } from "../../lib/option_rules.ts";
import { randomBelow } from "../../lib/random.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import {
  ACTORS_PREFIX,
  ACTORS_RESTORED,
  type LogArchive,
  type LogImage,
  type Piece,
} from "../log/archive.ts";
import { patiently } from "../log/patience.ts";
import { type NamedPiece, PIECE_ENTRY_BYTES } from "../log/pieces.ts";
import { isHistory, PRODUCER_LOST } from "../log/store.ts";
import type { KeyValue, StateArchive } from "../../raft/state_machine.ts";
import { collectAfter } from "../../lib/runtime/garbage.ts";
import { applicationLogs, type BackupContext } from "./context.ts";
import type { BackupSummary, RestoreOptions } from "./contract.ts";
import { RecordReader } from "./format.ts";
import { type BackupSource, openSource } from "./source.ts";
import { BackupTally } from "./tally.ts";

const ACTION = "restore a backup";
/** How many pieces are loaded at once, and about how many bytes. */
const ROUND_PIECES = 2_000;
const ROUND_BYTES = 1_048_576;
const RULES: OptionRules<RestoreOptions> = {
  only: [oneOf("state", "logs"), '"state" or "logs"'],
  onProgress: [(value) => typeof value === "function", "a function"],
  signal: [(value) => value instanceof AbortSignal, "an AbortSignal"],
};

/** See `Cluster.restore()`. */
export async function restore(
  context: BackupContext,
  source: BackupSource,
  options: RestoreOptions = {},
): Promise<BackupSummary> {
  checkOptions<RestoreOptions>(options, RULES);
  const { pull, close } = openSource(source, options.signal);
  try {
    await context.joined(ACTION);
    return await new Restore(context, new RecordReader(pull), options).run();
  } finally {
    close();
  }
}

/** One attempt. README.md explains the order of its steps. */
class Restore {
  readonly #context: BackupContext;
  readonly #reader: RecordReader;
  readonly #options: RestoreOptions;
  readonly #token: number;
  /** Undefined for a part that is not restored. */
  readonly #archive: LogArchive | undefined;
  readonly #state: StateArchive | undefined;
  readonly #tally = new BackupTally();

  constructor(context: BackupContext, reader: RecordReader, options: RestoreOptions) {
    this.#context = context;
    this.#reader = reader;
    this.#options = options;
    this.#token = 1 + randomBelow(context.random, 2 ** 48);
    this.#archive = options.only === "state" ? undefined : context.logs.archive;
    this.#state = options.only === "logs" ? undefined : context.logs.stateArchive(ACTION);
  }

  async run(): Promise<BackupSummary> {
    const { clock, logger } = this.#context, header = await this.#reader.header();
    if (header.keys > 0 && this.#state === undefined && this.#options.only !== "logs") {
      const why =
        `it has ${header.keys} keys of the shared state, and this cluster runs without Raft; restore only "logs"`;
      throw new FlotillaError("unsupported", `cannot ${ACTION}: ${why}`);
    }
    if (this.#archive !== undefined) this.#context.logs.demandStore(ACTION);
    if (this.#state !== undefined && header.keys > 0) this.#context.logs.demandStateStore(ACTION);
    this.#tally.add(header);
    // The former cluster has gone on after the backup, but not by more than this many numbers in a millisecond.
    const now = Math.floor(clock.wallTime()), sinceMs = Math.max(now - header.createdAt, 1);
    await this.#hold(Math.max(now * ERAS_PER_MS, header.counter + sinceMs * ERAS_PER_MS));
    logger.info("restoring a backup", { createdAt: header.createdAt });
    const values = await this.#loadAll().catch(async (thrown: unknown) => {
      if (hasCode(thrown, "malformed") || hasCode(thrown, "store-full")) {
        await this.#unloadAll();
        await this.#release([]);
      }
      throw thrown;
    });
    await this.#release(values);
    const summary = this.#tally.summary(this.#reader.bytes);
    logger.info("restored a backup", { ...summary });
    return summary;
  }

  async #hold(floor: number): Promise<void> {
    const archive = this.#archive, state = this.#state, token = this.#token;
    // A cluster with data is refused before anything is held back, and again if a write has come in between.
    const isRepeated = await archive?.holding() === "claimed";
    let found = isRepeated ? undefined : await this.#someLog();
    if (found !== undefined) {
      // An earlier attempt may have died just after a write had come in between.
      if (await this.#isHeld()) await archive?.hold(token).then(() => archive.release(token));
      throw hasData(found, state?.isHeld);
    }
    await archive?.hold(token);
    if (await this.#isHeld()) found = await this.#someLog();
    if (found === undefined && await state?.hold(token, floor) === false) found = "keys in its shared state";
    if (found !== undefined) {
      if (await this.#isHeld()) await archive?.release(token);
      throw hasData(found);
    }
    await this.#step((archive) => archive.lock(token));
    await this.#unloadAll();
  }

  async #isHeld(): Promise<boolean> {
    return await this.#archive?.holding() === "held";
  }

  /** Names a log that a restore would destroy. */
  async #someLog(): Promise<string | undefined> {
    if (this.#archive === undefined) return undefined;
    for await (const page of applicationLogs(this.#context)) {
      const name = page.find(({ name, entries }) => entries > 0 || !isHistory(name))?.name;
      if (name !== undefined) return `the ${isHistory(name) ? "history" : "log"} ${shown(name)}`;
    }
  }

  /** Resolves with the keys of the state when the last checksum has passed. */
  async #loadAll(): Promise<KeyValue[]> {
    const reader = this.#reader, values: KeyValue[] = [];
    for (let round: NamedPiece[] = [], entries = 0, from = 0, hasActors = false;;) {
      const record = await reader.next();
      if (record.kind === "header") throw reader.damage("it has a second header");
      if (record.kind === "key" && this.#state !== undefined) {
        values.push(record);
        this.#tally.add(record);
      }
      if (record.kind === "end" && hasActors) {
        round.push({ name: ACTORS_RESTORED, piece: emptyLog(Math.floor(this.#context.clock.wallTime())) });
      }
      const roundBytes = reader.bytes - from + entries * PIECE_ENTRY_BYTES;
      if (round.length >= ROUND_PIECES || roundBytes >= ROUND_BYTES || record.kind === "end") {
        await this.#load(round);
        this.#options.onProgress?.(this.#tally.progress(reader.bytes));
        [round, entries, from] = [[], 0, reader.bytes];
        collectAfter(roundBytes);
      }
      if (record.kind === "end") return values;
      if (record.kind === "key" || this.#archive === undefined) continue;
      this.#tally.add(record);
      round.push({ name: record.name, piece: record.kind === "drop" ? null : withoutWriter(record.piece) });
      hasActors ||= record.name.startsWith(ACTORS_PREFIX);
      if (record.kind === "piece") entries += record.piece.entries.length;
    }
  }

  async #unloadAll(): Promise<void> {
    if (this.#archive === undefined) return;
    for await (const page of applicationLogs(this.#context)) {
      await this.#load(page.map(({ name }) => ({ name, piece: null })));
    }
  }

  async #load(round: readonly NamedPiece[]): Promise<void> {
    // A log has a piece for each era. Loads are repeated independently, so those of one log must wait for each other.
    const loads = [...Map.groupBy(round, ({ name }) => name)].map(async ([name, pieces]) => {
      for (const { piece } of pieces) await this.#step((archive) => archive.load(this.#token, name, piece));
    });
    // No load may still be under way when a failed restore is undone.
    await Promise.allSettled(loads);
    await Promise.all(loads);
    await Scheduler.of(this.#context.clock).nextTurn();
  }

  async #release(values: readonly KeyValue[]): Promise<void> {
    const token = this.#token;
    // Finds out whether the store has lost the hold, and with it logs that were loaded.
    await this.#step((archive) => archive.lock(token));
    if (await this.#state?.load(token, values) === false) throw overtaken();
    await this.#step((archive) => archive.release(token));
    if (await this.#state?.release(token) === false) throw overtaken();
  }

  async #step(call: (archive: LogArchive) => Promise<boolean>): Promise<void> {
    const archive = this.#archive;
    if (archive !== undefined && !await patiently(this.#context.clock, () => call(archive))) {
      throw overtaken();
    }
  }
}

/** The `writable()` of a log has stayed in the former cluster. */
function withoutWriter(piece: Piece): Piece {
  if (piece.image?.isHeld !== true) return piece;
  return { ...piece, image: { ...piece.image, isHeld: false, state: "failed", failure: PRODUCER_LOST } };
}

function emptyLog(now: number): Piece {
  const era = now * ERAS_PER_MS, offset = offsetOf(era, 0);
  const image: LogImage = {
    settings: { contentType: "application/octet-stream" },
    state: "open",
    failure: null,
    isStopRequested: false,
    isHeld: false,
    firstOffset: offset,
    lastOffset: offset,
    createdAt: now,
    appendedAt: now,
    writtenAt: now,
    order: undefined,
    producers: [],
  };
  return { image, era, from: 1, entries: [], isLast: true };
}

function hasData(what: string, isStateHeld = false): FlotillaError {
  const remedy = isStateHeld
    ? 'to finish the interrupted restore, restore only "state"'
    : 'restore into a new cluster before its clients connect, or only the missing "logs" or "state" (--only)';
  return new FlotillaError("conflict", `cannot ${ACTION}: this cluster has data, such as ${what}; ${remedy}`);
}

function overtaken(): FlotillaError {
  const why =
    "another restore has taken over, or the store has lost what was loaded; repeat it unless another one runs";
  return new FlotillaError("conflict", `cannot ${ACTION}: ${why}`);
}
