/** Lists, reads and edits documents for the application's backend. */
import { FlotillaError, shown } from "../../lib/errors.ts";
import { checkOptions, whole } from "../../lib/option_rules.ts";
import { type Doc, Y } from "../../lib/runtime/packages/yjs.ts";
import { within } from "../../lib/within.ts";
import { patiently } from "../../store/log/patience.ts";
import { isOpenElsewhere } from "./audience.ts";
import type { Context } from "./context.ts";
import { checkName, type Copies } from "./copies.ts";
import { localOrigin } from "./hocuspocus_adapter.ts";
import { isUnsaved, readLog, tailOf } from "./reader.ts";
import { PREFIX } from "./records.ts";

const LIST_LIMIT = { default: 100, max: 1_000 } as const;

/** The options of `Documents.list()`. */
export interface DocumentListOptions {
  /** The beginning of the names. Default: all documents. */
  readonly prefix?: string | undefined;
  /** The `next` of the previous page. */
  readonly after?: string | undefined;
  /** From 1 to 1,000. Default 100. */
  readonly limit?: number | undefined;
}

/** One document of a `DocumentList`. */
export interface ListedDocument {
  readonly name: string;
  /** Whether a node has the document open. */
  readonly isOpen: boolean;
  /** What the document takes in the store. */
  readonly bytes: number;
}

/** One page of `Documents.list()`. */
export interface DocumentList {
  /** Ordered by name. */
  readonly documents: readonly ListedDocument[];
  /** The `after` for the next page. Null on the last one. */
  readonly next: string | null;
}

export class Upkeep {
  readonly #context: Context;
  readonly #copies: Copies;

  constructor(context: Context, copies: Copies) {
    this.#context = context;
    this.#copies = copies;
  }

  /** See `Documents.list`. */
  async list(options: DocumentListOptions = {}): Promise<DocumentList> {
    const isText = (value: unknown): boolean => typeof value === "string";
    checkOptions<DocumentListOptions>(options, {
      prefix: [isText, 'text, such as "acme:"'],
      after: [isText, "the next of the previous page"],
      limit: [whole(1, LIST_LIMIT.max), `a whole number from 1 to ${LIST_LIMIT.max}`],
    });
    const { prefix = "", after = "", limit = LIST_LIMIT.default } = options;
    const { store } = this.#context.cluster.node.logs;
    const found: ListedDocument[] = [];
    let last = after && PREFIX + after;
    // One more than the limit shows whether there is another page.
    while (found.length <= limit) {
      const logs = await store.list({ prefix: PREFIX + prefix, after: last, limit: limit + 1 });
      const described = await Promise.all(logs.map((log) => this.#describe(log.slice(PREFIX.length))));
      found.push(...described.filter((document) => document !== undefined));
      if (logs.length <= limit) break;
      last = logs.at(-1) as string;
    }
    const documents = found.slice(0, limit);
    return { documents, next: found.length > limit ? documents.at(-1)?.name ?? null : null };
  }

  /** The log of an erased document stays for a day. */
  async #describe(name: string): Promise<ListedDocument | undefined> {
    const { cluster, hocuspocus } = this.#context;
    const tail = await tailOf(cluster.node.logs.store, PREFIX + name);
    if (tail === undefined || tail.isEmpty) return undefined;
    const isOpen = hocuspocus.documents.has(name) || await isOpenElsewhere(this.#context, name);
    return { name, isOpen, bytes: tail.bytes };
  }

  /** See `Documents.read`. */
  async read(name: string, given?: unknown): Promise<Doc | undefined> {
    checkName(name);
    const hookContext = given ?? await this.#lastContext(name, `read the document ${shown(name)}`) ?? {};
    const { probe, options } = await this.#copies.probeWithoutCopy(name, hookContext);
    const state = await this.#copies.database.currentState(name, probe);
    if (state === undefined) return undefined;
    const doc = new Y.Doc(options);
    Y.applyUpdate(doc, state);
    return doc;
  }

  /** See `Documents.edit`. */
  async edit<Result>(
    name: string,
    change: (document: Doc) => Result,
    hookContext?: unknown,
  ): Promise<Awaited<Result>> {
    const { cluster, hocuspocus, hookTimeoutMs } = this.#context;
    const action = `edit the document ${shown(name)}`;
    checkName(name);
    if (typeof change !== "function") {
      const rule = `the change must be a function that gets the document, not ${shown(change)}`;
      throw new FlotillaError("invalid-option", `cannot ${action}: ${rule}`);
    }
    const loader = hookContext ?? await this.#contextToEdit(name, action);
    const document = await hocuspocus.hold(name, loader);
    try {
      const result = await document.transact(() => change(document), localOrigin(hookContext));
      const keeping = this.#copies.kept(document).then(() => true);
      const isKept = await within(cluster.node.clock, hookTimeoutMs, keeping, () => false);
      if (isKept) return result;
      const why = `the store has not taken it within ${hookTimeoutMs} ms`;
      const remedy = "this node goes on trying, so read the document before you repeat the change";
      throw new FlotillaError("timeout", `cannot ${action}: ${why}; ${remedy}`);
    } finally {
      hocuspocus.release(document);
    }
  }

  /** With an empty context, a hook might store the edits of a crashed node in the wrong place, and the old row would win. */
  async #contextToEdit(name: string, action: string): Promise<unknown> {
    const { clock, logs } = this.#context.cluster.node;
    const context = await patiently(clock, () => this.#lastContext(name, action));
    if (context !== undefined) return context;
    const tail = await patiently(clock, () => tailOf(logs.store, PREFIX + name));
    if (!isUnsaved(tail) || await isOpenElsewhere(this.#context, name)) return {};
    throw unknownContext(action, "it has unsaved edits whose context is unknown");
  }

  /** Resolves with undefined if the store has no context. Rejects if it has one that this node cannot decrypt. */
  async #lastContext(name: string, action: string): Promise<unknown> {
    const context = await this.#copies.lastContextOf(name);
    if (context !== undefined) return context;
    const { stamp } = await readLog(this.#context.cluster.node.logs.store, PREFIX + name);
    if (stamp === undefined) return undefined;
    const editor = await this.#context.stamps.open(name, stamp);
    if (editor !== undefined) return editor.context;
    throw unknownContext(action, "its last editor's context was encrypted with another secret");
  }
}

function unknownContext(action: string, why: string): FlotillaError {
  const remedy =
    "pass the context that your hooks need, such as { tenant }; {} is only for hooks that use none";
  return new FlotillaError("invalid-option", `cannot ${action}: ${why}; ${remedy}`);
}
