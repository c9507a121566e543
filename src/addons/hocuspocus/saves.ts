/** Brings the application's database up to date when a save has failed, or its node has crashed before it. */
import { INTERNAL_CHANNEL } from "../../store/consumer/presence_records.ts";
import { Backoff } from "../../lib/backoff.ts";
import type { Timer } from "../../lib/clock.ts";
import { reasonOf, shown } from "../../lib/errors.ts";
import type { Document } from "../../lib/runtime/packages/yjs.ts";
import { isOpenElsewhere } from "./audience.ts";
import type { Context } from "./context.ts";
import type { Database } from "./database.ts";
import { type Tail, tailOf } from "./reader.ts";
import { PREFIX } from "./records.ts";

export const CONSUMER = "flotilla.documents";
/** The pause before a failed save is repeated, in ms. It grows with each further failure. */
export const PAUSE_MS = { first: 1_000, max: 30_000 } as const;
/** How many documents are loaded at once. */
const ROUND = 16;
/** A node that has just left a document, or has crashed, may still seem to have it open for so many ms. */
const LOOK_AGAIN_MS = 5_000;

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

  constructor(context: Context, database: Database) {
    this.#context = context;
    this.#database = database;
    const options = { events: ["vacated"], channels: [INTERNAL_CHANNEL] } as const;
    context.cluster.consume(CONSUMER, options, async (events) => {
      if (events.some(({ type }) => type === "gap")) void this.#sweep();
      await this.#saveUnsaved([...new Set(events.flatMap(({ userId: name }) => name ?? []))]);
    });
  }

  /** Saves the document again after a pause, with the context of its last editor if that is known. */
  repeat(name: string, lastContext?: unknown): void {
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
      () => void (lifecycle.hasStopped || this.#save(name, lastContext)),
    );
    retry.timer.unref?.();
  }

  /** Must be called when a save begins. Call the result if it succeeds: that ends the retries from before it. */
  begin(name: string): () => void {
    const earlier = this.#retries.get(name)?.timer;
    return () => this.#retries.get(name)?.timer === earlier ? this.#done(name) : undefined;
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
    const { hocuspocus, cluster: { node: { clock, lifecycle } } } = this.#context;
    const isFinished = (tail: Tail | undefined): boolean =>
      tail === undefined || tail.isEmpty || tail.saved?.isClosed === true;
    const wasClosing = this.#closing.delete(name);
    if (isFinished(await this.#tailOf(name))) return;
    // The event may be old. A save here could overwrite a row that the application changes after the real close.
    const isOpen = hocuspocus.documents.has(name) || hocuspocus.loadingDocuments.has(name) ||
      await isOpenElsewhere(this.#context, name);
    if (isOpen) {
      const again = (): void =>
        void this.#finish(name, false).catch(() => lifecycle.hasStopped || this.repeat(name));
      if (mayLookAgain) clock.timer(LOOK_AGAIN_MS, again).unref?.();
      return;
    }
    const tail = await this.#tailOf(name);
    if (isFinished(tail)) return;
    if (tail?.saved === undefined) await this.#save(name);
    else if (!wasClosing) await this.#close(name);
  }

  #tailOf(name: string): Promise<Tail | undefined> {
    return tailOf(this.#context.cluster.node.logs.store, PREFIX + name);
  }

  #open(name: string, context: unknown): Promise<Document> {
    const rights = { isAuthenticated: true, readOnly: false };
    return this.#context.hocuspocus.createDocument(
      name,
      new Request("http://localhost"),
      "server",
      rights,
      context,
    );
  }

  /** Closes a saved document in place of a node that has crashed. Tries once, and never rejects. */
  async #close(name: string): Promise<void> {
    const { hocuspocus, cluster } = this.#context;
    if (!this.#database.isComparable) return;
    try {
      const document = await this.#open(name, {});
      this.#closing.add(name);
      await hocuspocus.unloadDocument(document);
    } catch (thrown) {
      cluster.node.logger.debug("cannot close a document", {
        document: shown(name),
        reason: reasonOf(thrown),
      });
    }
  }

  /** Never rejects, so that one document cannot hold up the others. */
  async #save(documentName: string, lastContext: unknown = {}): Promise<void> {
    const { hocuspocus: instance, cluster } = this.#context;
    try {
      const tail = await this.#tailOf(documentName);
      const isGone = tail === undefined ? !instance.documents.has(documentName) : tail.isEmpty;
      if (isGone) return this.#done(documentName);
      // If the load keeps failing, the log must outlast `keepMs`.
      await cluster.node.logs.store.write(PREFIX + documentName, { kind: "touch" });
      const document = await this.#open(documentName, lastContext);
      const clientsCount = document.getConnectionsCount(), lastTransactionOrigin = { source: "local" };
      const payload = { instance, document, documentName, clientsCount, lastContext, lastTransactionOrigin };
      await instance.storeDocumentHooks(document, payload, true);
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
