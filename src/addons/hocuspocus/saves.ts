/** Brings the application's database up to date when a save has failed, or its node has crashed before it. */
import { INTERNAL_CHANNEL } from "../../store/consumer/presence_records.ts";
import { Backoff } from "../../lib/backoff.ts";
import type { Timer } from "../../lib/clock.ts";
import { BoundedMap } from "../../lib/collections/bounded_map.ts";
import { reasonOf, shown } from "../../lib/errors.ts";
import { isOpenElsewhere } from "./audience.ts";
import type { Context } from "./context.ts";
import type { Database } from "./database.ts";
import { lastEditorInLog } from "./last_editor.ts";
import { isUnsaved, type Tail, tailOf } from "./reader.ts";
import { PREFIX } from "./records.ts";
import type { Editor } from "./stamps.ts";

export const CONSUMER = "flotilla.documents";
/** The pause before a failed save is repeated, in ms. It grows with each further failure. */
export const PAUSE_MS = { first: 1_000, max: 30_000 } as const;
/** How many documents are loaded at once. */
const ROUND = 16;
/** A node that has just left a document, or has crashed, may still seem to have it open for so many ms. */
const LOOK_AGAIN_MS = 5_000;
/** How long a visit leaves a save to the node of the last edit, beyond Hocuspocus's `debounce`, in ms. */
const VISIT_MS = 1_000;
const LEFT_MAX = 10_000;

interface Retry {
  readonly pauses: Backoff;
  /** Ends this node's presence record of the document. Should the node crash first, another one takes over. */
  readonly release: () => void;
  timer?: Timer;
}

export class Saves {
  readonly #context: Context;
  readonly #database: Database;
  /** The documents that this node has loaded only to close them. That vacates them once more. */
  readonly #closing = new Set<string>();
  /** By name. */
  readonly #retries = new Map<string, Retry>();
  /** The last offset of each log that this node has left for the next visit. */
  readonly #left = new BoundedMap<string>(LEFT_MAX);
  /** The documents for which a visit is waiting. */
  readonly #visited = new Set<string>();
  /** By the context that this node has taken from a log. */
  readonly #editors = new WeakMap<object, Editor>();

  constructor(context: Context, database: Database) {
    this.#context = context;
    this.#database = database;
    const options = { events: ["vacated"], channels: [INTERNAL_CHANNEL] } as const;
    context.cluster.consume(CONSUMER, options, async (events) => {
      if (events.some(({ type }) => type === "gap")) void this.#sweep();
      await this.#saveUnsaved([...new Set(events.flatMap(({ userId: name }) => name ?? []))]);
    });
  }

  /** Saves the document again after a pause. */
  repeat(name: string, lastContext: unknown): void {
    this.#retry(name, () => this.#save(name, lastContext));
  }

  #retry(name: string, attempt: () => Promise<void>): void {
    const { clock, random, consumers, lifecycle } = this.#context.cluster.node;
    const longestMs = Math.min(PAUSE_MS.max, (this.#context.keepMs ?? Infinity) / 4);
    const retry = this.#retries.get(name) ??
      {
        pauses: new Backoff(random, Math.min(PAUSE_MS.first, longestMs), longestMs),
        release: consumers.recordPresence(name),
      };
    this.#retries.set(name, retry);
    retry.timer?.cancel();
    retry.timer = clock.timer(
      retry.pauses.next(),
      () => void (lifecycle.hasStopped || attempt()),
    );
    retry.timer.unref?.();
  }

  /** Must be called when a save begins. Call the result if it succeeds: that ends the retries from before it. */
  begin(name: string): () => void {
    const earlier = this.#retries.get(name)?.timer;
    return () => this.#retries.get(name)?.timer === earlier ? this.#done(name) : undefined;
  }

  /** False for a part of a context. A hook may store the document in the wrong place with that. */
  counts(lastContext: unknown): boolean {
    return this.#editors.get(lastContext as object)?.isWhole !== false;
  }

  /** Must be called when a client who may write opens an unsaved document. Saves that, unless another node does. */
  visited(name: string, visitor: unknown): void {
    if (this.#visited.has(name)) return;
    this.#visited.add(name);
    this.#saveIfLeft(name, visitor).catch((thrown: unknown) => {
      const fields = { document: shown(name), reason: reasonOf(thrown) };
      this.#context.cluster.node.logger.debug("cannot save a document at a visit", fields);
    }).finally(() => this.#visited.delete(name));
  }

  async #saveIfLeft(name: string, visitor: unknown): Promise<void> {
    const { hocuspocus, cluster: { node: { clock } } } = this.#context;
    const found = await this.#tailOf(name);
    if (!isUnsaved(found)) return;
    const waitMs = hocuspocus.debounceMs + VISIT_MS;
    await new Promise<void>((resolve) => clock.timer(waitMs, resolve).unref?.());
    if ((await this.#tailOf(name))?.offset !== found.offset) return;
    const editor = await this.#lastEditor(name);
    if (editor?.isWhole === true) await this.#save(name, editor.context);
    // The editor's token may have expired.
    if (isUnsaved(await this.#tailOf(name))) await this.#save(name, visitor);
  }

  #done(name: string): void {
    const retry = this.#retries.get(name);
    this.#retries.delete(name);
    retry?.timer?.cancel();
    retry?.release();
  }

  async #saveUnsaved(names: readonly string[]): Promise<void> {
    for (let at = 0; at < names.length; at += ROUND) {
      await Promise.all(names.slice(at, at + ROUND).map((name) => this.#finish(name, true)));
    }
  }

  /** Saves and closes a document that its last node has left unfinished. */
  async #finish(name: string, mayLookAgain: boolean): Promise<void> {
    const { hocuspocus, cluster: { node: { clock } } } = this.#context;
    const isFinished = (tail: Tail | undefined): boolean =>
      tail === undefined || tail.isEmpty || tail.saved?.isClosed === true;
    const wasClosing = this.#closing.delete(name);
    if (isFinished(await this.#tailOf(name))) return;
    // The event may be old. A save here could overwrite a row that the application changes after the real close.
    const isOpen = hocuspocus.documents.has(name) || hocuspocus.isLoading(name) ||
      await isOpenElsewhere(this.#context, name);
    if (isOpen) {
      if (mayLookAgain) clock.timer(LOOK_AGAIN_MS, () => void this.#lookAgain(name)).unref?.();
      return;
    }
    const editor = await this.#lastEditor(name);
    const tail = await this.#tailOf(name);
    if (isFinished(tail)) return;
    if (isUnsaved(tail)) {
      await (editor?.isWhole === true ? this.#save(name, editor.context) : this.#leave(name, tail, editor));
    } else if (editor?.isWhole === true && !wasClosing) await this.#close(name, editor.context);
  }

  /** Never rejects. `done` is called unless it must be repeated. */
  #lookAgain(name: string, done?: () => void): Promise<void> {
    const { lifecycle } = this.#context.cluster.node;
    return this.#finish(name, false).then(done, () => {
      if (!lifecycle.hasStopped) this.#retry(name, () => this.#lookAgain(name, this.begin(name)));
    });
  }

  async #lastEditor(name: string): Promise<Editor | undefined> {
    const editor = await lastEditorInLog(this.#context, name);
    if (editor !== undefined) this.#editors.set(editor.context, editor);
    return editor;
  }

  /** Keeps a log until a visit saves it. The hooks get what is left of the editor's context, but that save does not count. */
  async #leave(
    name: string,
    { offset, contentType, mayBeCut }: Tail,
    editor: Editor | undefined,
  ): Promise<void> {
    const { cluster: { node: { logger, logs } }, keepMs } = this.#context;
    if (keepMs !== undefined) {
      // The next append brings `keepMs` back.
      const lasting = { settings: { contentType }, replacesSettings: true, mediaType: contentType };
      await logs.store.write(PREFIX + name, { kind: "append", entries: [], ...lasting });
    }
    // The save vacates the document once more.
    if (this.#left.get(name) === offset) return;
    this.#left.set(name, offset);
    // After a restore, only a whole context shows whether the row is newer.
    if (editor !== undefined && !mayBeCut) return await this.#save(name, editor.context);
    logger.warn(
      "a document stays unsaved until its next visit, because its last editor's context is unknown; is the secret set, and unchanged?",
      { document: shown(name) },
    );
  }

  #tailOf(name: string): Promise<Tail | undefined> {
    return tailOf(this.#context.cluster.node.logs.store, PREFIX + name);
  }

  /** Closes a saved document in place of a node that has crashed. Tries once, and never rejects. */
  async #close(name: string, context: object): Promise<void> {
    const { hocuspocus, cluster } = this.#context;
    if (!this.#database.isComparable) return;
    try {
      const document = await hocuspocus.load(name, context);
      this.#closing.add(name);
      await hocuspocus.unload(document);
    } catch (thrown) {
      cluster.node.logger.debug("cannot close a document", {
        document: shown(name),
        reason: reasonOf(thrown),
      });
    }
  }

  /** Never rejects, so that one document cannot hold up the others. */
  async #save(documentName: string, lastContext: unknown): Promise<void> {
    const { hocuspocus, cluster } = this.#context;
    try {
      const tail = await this.#tailOf(documentName);
      const isGone = tail === undefined ? !hocuspocus.documents.has(documentName) : tail.isEmpty;
      if (isGone) return this.#done(documentName);
      if (tail?.saved !== undefined && this.#editors.has(lastContext as object)) {
        // Another node has saved it. Hocuspocus keeps a document whose save has failed.
        const kept = hocuspocus.documents.get(documentName);
        this.#done(documentName);
        return await (kept && hocuspocus.unload(kept));
      }
      // If the load keeps failing, the log must outlast `keepMs`.
      await cluster.node.logs.store.write(PREFIX + documentName, { kind: "touch" });
      await hocuspocus.saveNow(await hocuspocus.load(documentName, lastContext), lastContext);
    } catch (thrown) {
      const fields = { document: shown(documentName), reason: reasonOf(thrown) };
      cluster.node.logger.warn("cannot load a document to save it; will try again", fields);
      this.repeat(documentName, lastContext);
    }
  }

  /** Looks at all documents, because the consumer has missed some. */
  async #sweep(): Promise<void> {
    const { logs: { store }, logger } = this.#context.cluster.node;
    try {
      for (let after: string | undefined = ""; after !== undefined;) {
        const names: string[] = await store.list({ prefix: PREFIX, after, limit: 1_000 });
        await this.#saveUnsaved(names.map((name) => name.slice(PREFIX.length)));
        after = names.at(-1);
      }
    } catch (thrown) {
      logger.warn("cannot search for unsaved documents", { reason: reasonOf(thrown) });
    }
  }
}
