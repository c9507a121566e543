import { type Bytes, getUint48 } from "../../lib/bytes.ts";
import { sleep } from "../../lib/clock.ts";
import { FlotillaError, hasCode, reasonOf, shown } from "../../lib/errors.ts";
import { storeHasRoomFor } from "../../lib/load/growth.ts";
import { patiently, whenRefused } from "../../store/log/patience.ts";
import { offsetOfAppend } from "../../store/log/refusals.ts";
import type { Append, LogSettings } from "../../store/log/store.ts";
import type { Context } from "./context.ts";
import { refusal } from "./reasons.ts";
import { bodyOf, CONTENT_TYPE, KINDS, piecesOf, PREFIX } from "./records.ts";
import { onlyDeletes } from "./yjs_adapter.ts";

/** The pause after a refusal that only an operator can mend, such as a full store, in ms. */
const REFUSED_MS = 2_000;

/** The copy of a document, as its writer sees it. */
export interface Author {
  readonly name: string;
  readonly signal: AbortSignal;
  readonly footprint: { readonly bytes: number };
  readonly lastEditor: { stampIfNew(): Promise<Bytes | undefined> };
  /** Reads the log to its end. Resolves with the offset of this writer's latest record that readers have accepted. */
  catchUp(): Promise<string | undefined>;
}

/** Appends the records of one copy, one at a time. Tries until the store has them, or until the copy ends. */
export class Writer {
  readonly id: number;
  /** That of the log when the copy was loaded. */
  contentType: string | undefined;
  readonly #context: Context;
  readonly #author: Author;
  /** The updates of the next record. */
  #updates: Uint8Array[] = [];
  /** One object, which the stores encode once. */
  #settings: LogSettings | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #unwrittenRecords = 0;

  constructor(context: Context, author: Author) {
    this.#context = context;
    this.#author = author;
    this.id = getUint48(context.cluster.node.random.bytes(6), 0);
  }

  /** Resolves when the store has all that was added before. Rejects if the copy ends first. */
  get kept(): Promise<unknown> {
    const { signal } = this.#author;
    return signal.aborted ? Promise.reject(signal.reason) : this.#last;
  }

  /** Whether the store has all updates that were added. */
  get isUpToDate(): boolean {
    return this.#unwrittenRecords === 0;
  }

  add(update: Uint8Array): void {
    if (this.#updates.push(update) > 1) return;
    this.#unwrittenRecords++;
    void this.#inTurn(async () => {
      if (!this.#mayGrow) await this.#insist(() => this.#demandRoom());
      const body = bodyOf(this.#updates.splice(0), await this.#author.lastEditor.stampIfNew());
      while (await this.#write(KINDS.updates, body) === undefined);
      this.#unwrittenRecords--;
    });
  }

  /**
   * Resolves with the offset of the record, or with undefined if a snapshot has cancelled it. With an `order`, only the
   * first writer that names it succeeds.
   */
  append(kind: number, body: Uint8Array, order?: string): Promise<string | undefined> {
    return this.#inTurn(() => this.#write(kind, body, order));
  }

  /** Appends an empty record, so that the log no longer ends with `saved`. Also works after the copy has ended. */
  markUnsaved(): void {
    const entries = piecesOf(KINDS.updates, 0, new Uint8Array(), Infinity), mediaType = this.contentType;
    this.#context.cluster.node.logs.store.write(PREFIX + this.#author.name, {
      kind: "append",
      entries,
      mediaType,
    }).catch(() => {});
  }

  /** Whether the store has room for the waiting updates. What only deletes leads to a shorter log. */
  get #mayGrow(): boolean {
    const { fullness } = this.#context.cluster.node.logs;
    return storeHasRoomFor(this.#author.footprint.bytes, fullness) || this.#updates.every(onlyDeletes);
  }

  #demandRoom(): Promise<void> {
    if (this.#mayGrow) return Promise.resolve();
    const why =
      `the store is nearly full, and keeps its last room for documents below ${this.#author.footprint.bytes} bytes`;
    return Promise.reject(
      new FlotillaError("store-full", `cannot keep the document ${shown(this.#author.name)}: ${why}`),
    );
  }

  #inTurn<Result>(write: () => Promise<Result>): Promise<Result> {
    const written = this.#last.then(write);
    (this.#last = written).catch(() => {});
    return written;
  }

  async #write(kind: number, body: Uint8Array, order?: string): Promise<string | undefined> {
    const pieces = piecesOf(kind, this.id, body, this.#context.cluster.node.logs.appendBytesMax);
    let offset = "";
    for (const piece of pieces) {
      offset = await this.#insist(() =>
        this.#appendEntry(piece, piece === pieces.at(-1) ? order : undefined)
      );
    }
    if (pieces.length === 1) return offset;
    return await this.#insist(() => this.#author.catchUp()) === offset ? offset : undefined;
  }

  async #appendEntry(entry: Uint8Array, order: string | undefined): Promise<string> {
    const { cluster, keepMs } = this.#context, { contentType = CONTENT_TYPE } = this, { name } = this.#author;
    const append: Append = {
      kind: "append",
      entries: [entry],
      settings: this.#settings ??= { contentType, ttlMs: keepMs },
      replacesSettings: true,
      mediaType: contentType,
      version: order,
    };
    const written = await cluster.node.logs.store.write(PREFIX + name, append);
    if (written.outcome === "done") return written.offset;
    const action = `keep the document ${shown(name)}`;
    if (written.outcome === "out-of-order") {
      throw refusal("try-again-later", "conflict", `cannot ${action}: another node has filled it meanwhile`);
    }
    // The document was erased. Reading that ends the copy.
    if (written.outcome === "wrong-type") await this.#author.catchUp();
    return offsetOfAppend(written, action) as string;
  }

  async #insist<Result>(call: () => Promise<Result>): Promise<Result> {
    const { clock, logger } = this.#context.cluster.node;
    const { name, signal } = this.#author;
    const attempt = (): Promise<Result> => {
      signal.throwIfAborted();
      return call();
    };
    let hasWarned = false;
    for (;;) {
      try {
        return await patiently(clock, attempt, (thrown) => whenRefused(thrown) || signal.aborted);
      } catch (thrown) {
        if (hasCode(thrown, "conflict") || hasCode(thrown, "not-running") || signal.aborted) throw thrown;
        if (!hasWarned) {
          logger.warn("edits of a document are not saved yet", {
            document: shown(name),
            reason: reasonOf(thrown),
          });
        }
        hasWarned = true;
        await sleep(clock, REFUSED_MS);
      }
    }
  }
}
