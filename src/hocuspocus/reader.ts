import { FlotillaError, shown } from "../lib/errors.ts";
import type { LogInfo, LogStore, Query, Slice } from "../log/store.ts";
import { Assembler, CONTENT_TYPE, KINDS, type LogRecord } from "./records.ts";

const SLICE = { limit: 1_000, bytesMax: 262_144 } as const;

/** Reads the records of a document's log from its start, once. */
export class Reader {
  /** The position after the latest entry. Undefined while the log does not exist. */
  offset: string | undefined;
  info: LogInfo | undefined;
  /** Whether the log has all that the application had when it began. */
  isFilled = false;
  readonly assembler: Assembler = new Assembler();
  readonly #store: Pick<LogStore, "read" | "peek">;
  readonly #name: string;
  #generation: number | undefined;
  #eraFloor: number | undefined;

  constructor(store: Pick<LogStore, "read" | "peek">, name: string) {
    this.#store = store;
    this.#name = name;
  }

  /**
   * Passes on the records up to the end of the log. Resolves with false if this reader cannot go on, because the log
   * was trimmed beyond it, was erased, or may have lost entries.
   */
  async read(isFresh: boolean, take: (records: readonly LogRecord[]) => void): Promise<boolean> {
    for (;; isFresh = false) {
      const { offset } = this;
      const query: Query = {
        direction: "forward",
        offset,
        ...SLICE,
        isFresh,
        isLive: true,
        mayLag: !isFresh,
      };
      const slice = (isFresh ? undefined : this.#store.peek?.(this.#name, query)) ??
        await this.#store.read(this.#name, query);
      if (!this.#continuesWith(slice)) return false;
      const { info, entries } = slice, records: LogRecord[] = [];
      [this.info, this.#generation] = [info, slice.generation];
      if (info === undefined) return true;
      if (!`${info.contentType}.`.startsWith(`${CONTENT_TYPE}.`)) {
        const why = `its format ${shown(info.contentType)} is of a later release; upgrade this node`;
        throw new FlotillaError("unsupported", `cannot read the log ${shown(this.#name)}: ${why}`);
      }
      this.#eraFloor = slice.eraFloor;
      this.offset = slice.start;
      for (const entry of entries) {
        const record = this.assembler.take(entry, this.offset);
        if (record !== undefined) records.push(record);
        this.isFilled ||= record?.kind === KINDS.filled || record?.kind === KINDS.snapshot;
        this.offset = entry.offset;
      }
      if (records.length > 0) take(records);
      if (entries.length === 0 || this.offset >= info.lastOffset) return true;
    }
  }

  #continuesWith({ info, generation, eraFloor, isCompacted }: Slice): boolean {
    if (generation !== (this.#generation ?? generation)) return false;
    return this.info === undefined ||
      (!isCompacted && info?.contentType === this.info.contentType && eraFloor === this.#eraFloor);
  }
}
