import { isBytes } from "../../lib/bytes.ts";
import { sleep, type Timer } from "../../lib/clock.ts";
import { hasCode, reasonOf, shown } from "../../lib/errors.ts";
import { STEPS_PER_MS } from "../../lib/load/time_share.ts";
import { Changes } from "../../store/log/changes.ts";
import { type Doc, type Document, Y } from "../../lib/runtime/packages/yjs.ts";
import { keepAlive } from "../../store/log/keep_alive.ts";
import { patiently, RETRY_MS } from "../../store/log/patience.ts";
import { type Context, inTime } from "./context.ts";
import { type Reason, refusal } from "./reasons.ts";
import { Additions } from "./additions.ts";
import { sha256 } from "./content.ts";
import type { Database, Probe } from "./database.ts";
import { Encoding } from "./encoding.ts";
import { erasedAuthors } from "./erased_copies.ts";
import { Footprint } from "./footprint.ts";
import { contextOf, LOAD_AGAIN, LOAD_WITHOUT_HOOK, localOrigin, REMOTE } from "./hocuspocus_adapter.ts";
import { LastEditor } from "./last_editor.ts";
import { underLease } from "./lease.ts";
import { optionsOf } from "./probe.ts";
import { type EarlyTail, Reader, type Tail, tailOf } from "./reader.ts";
import {
  bodyOf,
  CONTENT_TYPE,
  isSealed,
  KINDS,
  type LogRecord,
  PREFIX,
  savedUpTo,
  stampIn,
  updatesIn,
  wasErasedBetween,
} from "./records.ts";
import { Writer } from "./writer.ts";
import { authorsOf, hasWaitingUpdate, isUnwritten } from "./yjs_adapter.ts";

/** A log may have twice the size of its document and this many bytes, before a save takes a snapshot. */
export const SLACK_BYTES = 65_536;
/** How long a save waits for each of its appends, in ms. The database must also be reached while the store is full. */
const APPEND_MS = 5_000;
/** After this much silence, in ms, a copy makes sure that it has missed nothing. */
const SILENCE_MS = 15_000;
/** A load whose tail is older, in ms, reads it again: the document may have been closed or erased. */
const TAIL_AGE_MS = 50;

/** After a save, a document must rest so many times as long as it takes to load, before it is compared. */
const COMPARE_PAUSE_FACTOR = 30;

const WHY_ENDED: Partial<Record<Reason, string>> = {
  "document-erased": "it was erased",
  "memory-limit": "this node has no memory for it; raise memoryBytesMax",
};

/** Joins one `Document` of Hocuspocus to its log: see README.md. It ends when the document is destroyed. */
export class Copy {
  readonly name: string;
  readonly document: Document;
  readonly writer: Writer;
  readonly footprint: Footprint;
  readonly encoding: Encoding;
  readonly lastEditor: LastEditor;
  readonly signal: AbortSignal;
  /** See `Witness`. */
  readonly hasOtherRow: boolean;
  /** Set if the copy has ended before Hocuspocus has unloaded it. */
  fate: Reason | undefined;
  /** Whether this node has got an edit since it last ran `onStoreDocument`. */
  isEdited = false;
  /** Set if an earlier document of this name was erased shortly before the load. */
  erasedAuthors: ReadonlySet<number> | undefined;
  /** Loads with the context of the latest client. */
  probe: Probe;
  readonly #context: Context;
  readonly #database: Database;
  readonly #changes: Changes;
  #reader: Reader;
  #reading: Promise<unknown> = Promise.resolve();
  #ownOffset: string | undefined;
  /** How many notes that the document is open or closed are on their way to the log. */
  #notes = 0;
  #closing: Promise<void> | undefined;
  /** The error that has ended this copy, if any. */
  #cause: unknown;
  #comparison: Timer | undefined;
  #lastNote: Promise<void> = Promise.resolve();

  /** `holder` opens the document, with `hookContext`. Throws if the node has no memory for it. */
  constructor(
    context: Context,
    database: Database,
    document: Document,
    probe: Probe,
    holder: string | undefined,
    hookContext: unknown,
  ) {
    const { logs, clock } = context.cluster.node, ending = new AbortController();
    this.#context = context;
    this.#database = database;
    this.probe = probe;
    this.document = document;
    this.name = document.name;
    this.signal = ending.signal;
    this.hasOtherRow = context.hocuspocus.isRepeatingLoad(this.name);
    this.footprint = new Footprint(context, document, holder, () => this.end("memory-limit"));
    this.encoding = new Encoding(context, document, this.footprint);
    this.lastEditor = new LastEditor(context.stamps, this.name, hookContext, () => this.#reader.stamp);
    this.writer = new Writer(context, this);
    this.#changes = new Changes(logs.store, PREFIX + this.name, clock);
    this.#reader = this.#newReader();
    document.on("destroy", () => {
      this.#changes.end();
      this.#comparison?.cancel();
      const why = WHY_ENDED[this.fate ?? "try-again-later"] ?? "this node has closed it";
      ending.abort(
        this.#cause ?? refusal(this.fate ?? "try-again-later", "closed", `cannot use ${this.#title}: ${why}`),
      );
    });
  }

  /** Whether the log has an edit that no save has covered, as far as this copy has read it. */
  get isUnsaved(): boolean {
    return this.#reader.saved === undefined && !this.#isEmpty;
  }

  get #title(): string {
    return `the document ${shown(this.name)}`;
  }

  #newReader(): Reader {
    return new Reader(this.#context.cluster.node.logs.store, PREFIX + this.name);
  }

  // --- Loading and saving ---

  /** `runHooks` runs the application's `onLoadDocument`. May reject with `LOAD_AGAIN` or `LOAD_WITHOUT_HOOK`. */
  async load(runHooks: () => Promise<unknown>, early: EarlyTail | undefined): Promise<void> {
    const { clock, logs } = this.#context.cluster.node;
    const tail = await patiently(clock, async () => {
      const isRecent = early !== undefined && clock.now() - early.readAt <= TAIL_AGE_MS;
      const tail = isRecent ? early.tail : await tailOf(logs.store, PREFIX + this.name);
      this.writer.contentType = tail === undefined || this.#expectsRow(tail)
        ? tail?.contentType ?? CONTENT_TYPE
        : await this.#database.yieldToChange(this.name, tail, this.probe);
      return tail;
    });
    if (tail === undefined) await this.#fill(runHooks);
    else if (this.#expectsRow(tail)) await this.#loadFromRow(runHooks, tail);
    else await this.#loadFromLog(runHooks);
    void this.#follow();
  }

  /** Whether the hook probably gives all of the log. */
  #expectsRow({ stateHash }: Tail): boolean {
    return stateHash !== undefined && this.#database.isComparable && !this.hasOtherRow;
  }

  /** Runs the hook on the empty document, and applies only the records after `tail`, which has a `stateHash`. */
  async #loadFromRow(runHooks: () => Promise<unknown>, tail: Tail): Promise<void> {
    const { document, signal } = this;
    const reader = this.#newReader();
    const [later] = await Promise.all([
      this.#recordsAfter(tail, reader),
      this.#runLoadHooks(runHooks),
      this.#findErasedAuthors(),
    ]);
    signal.throwIfAborted();
    if (later === undefined) throw LOAD_AGAIN;
    const state = Y.encodeStateAsUpdate(document);
    this.footprint.admitLoaded([state]);
    this.encoding.keep(state);
    let hasLateWrite = false;
    document.once("update", () => hasLateWrite = true);
    if (await sha256(state) !== tail.stateHash || hasLateWrite) throw LOAD_AGAIN;
    this.#reader = reader;
    this.lastEditor.stamp = reader.stamp;
    // An observer that the hook has added may write in answer to these records.
    this.#appendEdits();
    this.#take(later);
    signal.throwIfAborted();
  }

  /** Reads the whole log. Resolves with undefined if it no longer has `tail`. */
  async #recordsAfter({ offset }: Tail, reader: Reader): Promise<LogRecord[] | undefined> {
    let later: LogRecord[] | undefined;
    const take = (records: readonly LogRecord[]): void => {
      for (const record of records) {
        if (record.offset === offset) later = [];
        else later?.push(record);
      }
    };
    const isWhole = await patiently(this.#context.cluster.node.clock, () => reader.read(true, take));
    return isWhole ? later : undefined;
  }

  /** Applies the log, runs the hook, and appends what that has added. */
  async #loadFromLog(runHooks: () => Promise<unknown>): Promise<void> {
    await this.#readLog();
    await this.#findErasedAuthors();
    await (this.#isEmpty ? this.#fill(runHooks) : this.#complete(runHooks));
  }

  /** Loads a log that was empty or missing, one node at a time. Does not wait for the release of the lease. */
  #fill(runHooks: () => Promise<unknown>): Promise<void> {
    return new Promise((resolve, reject) => {
      const fill = (): Promise<void> => this.#readLog().then(() => this.#complete(runHooks)).then(resolve);
      underLease(this.#context, this.name, fill).catch(reject);
    });
  }

  #readLog(): Promise<unknown> {
    return patiently(this.#context.cluster.node.clock, () => this.catchUp());
  }

  async #findErasedAuthors(): Promise<void> {
    if (!wasErasedBetween(CONTENT_TYPE, this.writer.contentType as string)) return;
    this.erasedAuthors = await erasedAuthors(this.#context, this.name);
  }

  async #complete(runHooks: () => Promise<unknown>): Promise<void> {
    const { cluster: { node: { clock } }, hookTimeoutMs } = this.#context;
    const { writer } = this;
    const { offset = "" } = this.#reader;
    const wasEmpty = this.#isEmpty;
    const added = await this.#additionsOf(runHooks);
    this.#appendEdits();
    if (added.length === 0) return;
    this.footprint.admitLoaded(added);
    const body = bodyOf(added, await this.lastEditor.stampIfNew());
    // A node that was frozen has lost its lease. The order keeps it from adding a second template.
    const appended = wasEmpty
      ? writer.append(KINDS.filled, body, `0${offset}`)
      : writer.append(KINDS.updates, body);
    const end = await inTime(clock, hookTimeoutMs, `keep ${this.#title}`, appended);
    if (end === undefined) return added.forEach((update) => writer.add(update));
    if (!wasEmpty) return;
    // Hocuspocus does not store what it has loaded, and so a visit without an edit causes no save.
    void writer.append(KINDS.saved, savedUpTo(end));
    // Compares now, because the row may change before the document is closed.
    void this.#note(false);
  }

  /** From now on, appends each update that has not come from the log. */
  #appendEdits(): void {
    // A visit to an empty document writes nothing.
    let isUnmarked = this.#isEmpty;
    this.document.on("update", (update, origin) => {
      if (origin === REMOTE) return;
      if (isUnmarked) this.#markFilled();
      isUnmarked = false;
      this.isEdited = true;
      this.footprint.add(update);
      this.lastEditor.edited(contextOf(origin));
      this.writer.add(update);
    });
  }

  #runLoadHooks(runHooks: () => Promise<unknown>): Promise<void> {
    const { cluster: { node: { clock } }, hookTimeoutMs } = this.#context;
    return inTime(
      clock,
      hookTimeoutMs,
      `run onLoadDocument for ${this.#title}`,
      this.footprint.guard(runHooks),
    );
  }

  async #additionsOf(runHooks: () => Promise<unknown>): Promise<Uint8Array[]> {
    const { document } = this;
    const wasFilled = this.#isFilled;
    const additions = new Additions(document);
    const added: Uint8Array[] = [];
    const collect = (update: Uint8Array): void => void added.push(update);
    document.on("update", collect);
    await this.#runLoadHooks(runHooks);
    document.off("update", collect);
    const mayRepeat = wasFilled && added.length > 0 && additions.collide;
    // The hook has written its row over the document, which Yjs cannot take back.
    if (mayRepeat && await this.probe((loaded) => additions.repeat(loaded))) throw LOAD_WITHOUT_HOOK;
    return added;
  }

  /**
   * Returns what a hook has loaded, unless it shares no author with the log. It was then built anew, from a template or
   * from JSON, and would double the text.
   */
  unlessRebuilt(loaded: unknown): unknown {
    if (!this.#isFilled || !(loaded instanceof Y.Doc || isBytes(loaded))) return loaded;
    const authors = isBytes(loaded) ? Y.parseUpdateMeta(loaded).to.keys() : authorsOf(loaded).keys();
    return authors.some((author) => authorsOf(this.document).has(author)) ? loaded : undefined;
  }

  get #isFilled(): boolean {
    return this.#reader.isFilled && !this.#isEmpty;
  }

  #markFilled(): void {
    void this.writer.append(KINDS.filled, bodyOf([]));
  }

  get #isEmpty(): boolean {
    return isUnwritten(this.document);
  }

  /**
   * Runs the application's `onStoreDocument` with all that the log has. Resolves with false if it may have overwritten
   * the later save of another node. Unless the save `counts`, the log stays unsaved.
   */
  async save(runHooks: () => Promise<unknown>, counts: boolean): Promise<boolean> {
    const { cluster: { node: { clock, logger } }, hookTimeoutMs } = this.#context;
    const awhile = (work: Promise<unknown>): Promise<unknown> =>
      inTime(clock, APPEND_MS, "append", work).catch((thrown: unknown) => {
        logger.debug("a save goes on without an append", {
          document: shown(this.name),
          reason: reasonOf(thrown),
        });
      });
    await awhile(this.writer.kept);
    // The application's hook encodes the document, too.
    await this.#context.budget.turn(undefined, this.footprint.steps);
    return await underLease(this.#context, this.name, async () => {
      await this.catchUp();
      await awhile(this.#compact());
      const reader = this.#reader, { offset } = reader;
      this.isEdited = false;
      await inTime(clock, hookTimeoutMs, `run onStoreDocument for ${this.#title}`, runHooks());
      if (!counts || offset === undefined || reader.offset !== offset) return;
      await awhile(this.writer.append(KINDS.saved, savedUpTo(offset)));
      this.#compareSoon();
    });
  }

  async #compact(): Promise<void> {
    const { info, offset, assembler } = this.#reader, covered = assembler.unfinishedAfter ?? offset;
    if (info === undefined || covered === undefined) return;
    if (info.bytes <= 2 * this.footprint.leastBytes + SLACK_BYTES) return;
    const state = this.footprint.measure(), { store } = this.#context.cluster.node.logs;
    if (info.bytes <= 2 * state.length + SLACK_BYTES) return;
    if (await this.writer.append(KINDS.snapshot, bodyOf([state], this.lastEditor.stamp)) === undefined) {
      return;
    }
    await store.write(PREFIX + this.name, { kind: "trim", offset: covered });
    await this.catchUp();
  }

  // --- Open and closed ---

  /** Must be called before the document is unloaded. Never rejects. */
  close(): Promise<void> {
    // A shutdown may call this during an unload. Two closes would outdate each other for ever.
    this.#closing ??= this.#close().finally(() => this.#closing = undefined);
    return this.#closing;
  }

  async #close(): Promise<void> {
    let isOutdated: boolean;
    do {
      this.#comparison?.cancel();
      this.#comparison = undefined;
      const note = this.#note(true);
      await note;
      // A client may have come, edited and gone meanwhile.
      isOutdated = note !== this.#lastNote || this.#comparison !== undefined;
    } while (isOutdated && this.document.getConnectionsCount() === 0);
  }

  /** This save may be the last one, and the row may change before the document is closed. */
  #compareSoon(): void {
    const delayMs = Math.ceil(COMPARE_PAUSE_FACTOR * this.footprint.steps / STEPS_PER_MS);
    this.#comparison?.cancel();
    this.#comparison = this.#context.cluster.node.clock.timer(delayMs, () => {
      if (!this.isEdited && !this.signal.aborted) void this.#note(false);
    });
    this.#comparison.unref?.();
  }

  /** Another node, or this one, may have sealed the log although this copy is open. */
  #reopen(): void {
    const isDue = isSealed(this.#reader.saved) && this.#notes === 0 && !this.signal.aborted;
    if (isDue && this.#database.isComparable) void this.#note(false);
  }

  /** Never rejects. Notes keep their order, or a late "open" could follow the close. */
  #note(isClosed: boolean): Promise<void> {
    this.#notes++;
    this.#lastNote = this.#lastNote.then(() => this.#writeNote(isClosed));
    return this.#lastNote;
  }

  async #writeNote(isClosed: boolean): Promise<void> {
    const { hocuspocus, cluster: { node: { logger } } } = this.#context;
    try {
      await this.writer.kept;
      await this.#database.note(this, isClosed);
      await this.catchUp();
    } catch (thrown) {
      this.#notes--;
      const fields = { document: shown(this.name), reason: reasonOf(thrown) };
      return logger.debug("cannot compare a document with the database", fields);
    }
    // By then, Hocuspocus has unloaded a closed document, unless a client has come meanwhile.
    hocuspocus.afterUnload(() => {
      this.#notes--;
      this.#reopen();
    });
  }

  // --- Following the log ---

  /** See `Author.catchUp`. */
  catchUp(isFresh: boolean = true): Promise<string | undefined> {
    const read = this.#reading.then(async () => {
      this.signal.throwIfAborted();
      if (!await this.#reader.read(isFresh, this.#take)) await this.#reread();
      if (!this.#isOwnLog(this.#reader)) throw this.signal.reason;
      return this.#ownOffset;
    });
    this.#reading = read.catch(() => {});
    return read;
  }

  readonly #take = (records: readonly LogRecord[]): void => {
    if (!this.#isOwnLog(this.#reader)) return;
    const updates: Uint8Array[] = [];
    for (const record of records) {
      if (record.writer === this.writer.id) this.#ownOffset = record.offset;
      else {
        for (const update of updatesIn(record)) updates.push(update);
        this.lastEditor.stamp = stampIn(record) ?? this.lastEditor.stamp;
      }
    }
    // Yjs holds a client's update back until it has what that builds on, and then emits both as one.
    this.#apply(updates, hasWaitingUpdate(this.document) ? localOrigin() : REMOTE);
  };

  #apply(updates: readonly Uint8Array[], origin: object, doc: Doc = this.document): void {
    if (updates.length === 0) return;
    if (doc === this.document && !this.#hasRoomFor(updates)) return;
    Y.transact(doc, () => updates.forEach((update) => Y.applyUpdate(doc, update, origin)), origin, false);
  }

  /** Ends the copy if the node has no memory for what the log has. */
  #hasRoomFor(updates: readonly Uint8Array[]): boolean {
    try {
      this.footprint.admitStored(updates);
      return true;
    } catch (thrown) {
      if (!hasCode(thrown, "too-large")) throw thrown;
      this.#cause = thrown;
      this.end((thrown as { reason?: Reason }).reason ?? "try-again-later");
      return false;
    }
  }

  /** Reads the log again from its start, and appends what it lacks. */
  async #reread(): Promise<void> {
    const { document } = this, stored = new Y.Doc(optionsOf(document)), reader = this.#newReader();
    const take = (records: readonly LogRecord[]): void =>
      this.#apply(records.flatMap(updatesIn), REMOTE, stored);
    if (!await reader.read(true, take)) return await this.#reread();
    if (!this.#isOwnLog(reader)) return;
    this.#apply([Y.encodeStateAsUpdate(stored, Y.encodeStateVector(document))], REMOTE);
    const lacking = Y.encodeStateAsUpdate(document, Y.encodeStateVector(stored));
    if (!Y.snapshotContainsUpdate(Y.snapshot(stored), lacking)) this.writer.add(lacking);
    if (!reader.isFilled && !this.#isEmpty) this.#markFilled();
    this.#reader = reader;
    this.lastEditor.stamp = reader.stamp ?? this.lastEditor.stamp;
    stored.destroy();
  }

  /** Ends the copy if its document was erased. */
  #isOwnLog({ info }: Reader): boolean {
    const own = this.writer.contentType ??= info?.contentType ?? CONTENT_TYPE;
    if (info !== undefined && info.contentType !== own) {
      this.end(wasErasedBetween(own, info.contentType) ? "document-erased" : "try-again-later");
    }
    return !this.signal.aborted;
  }

  async #follow(): Promise<void> {
    const { cluster: { node: { clock, logger, logs } }, keepMs = Infinity } = this.#context;
    const { signal } = this;
    const silenceMs = Math.min(SILENCE_MS, keepMs / 4);
    const keepLog = keepAlive(logs.store, PREFIX + this.name, clock);
    let hasFailed = false;
    while (!signal.aborted) {
      keepLog(keepMs);
      this.#reopen();
      try {
        await this.catchUp(hasFailed || !await this.#changes.next(signal, silenceMs));
        hasFailed = false;
      } catch (thrown) {
        if (signal.aborted || hasCode(thrown, "not-running")) return this.end("try-again-later");
        if (!hasFailed) {
          logger.debug("cannot follow a document", { document: shown(this.name), reason: reasonOf(thrown) });
        }
        hasFailed = true;
        await sleep(clock, RETRY_MS);
      }
    }
  }

  /** Closes the document for its clients, and makes Hocuspocus forget it without a save. */
  end(reason: Reason): void {
    if (this.signal.aborted) return;
    this.fate = reason;
    this.#context.hocuspocus.discard(this.document, reason);
  }
}
