import { sleep } from "../../lib/clock.ts";
import { FlotillaError, hasCode, reasonOf, shown } from "../../lib/errors.ts";
import { isName } from "../../lib/ids.ts";
import { within } from "../../lib/within.ts";
import {
  type Connection,
  type Document,
  type Hocuspocus,
  type HookName,
  type HookPayloadByName,
  Y,
} from "../../lib/runtime/packages/yjs.ts";
import { isOpenElsewhere } from "./audience.ts";
import { type Context, inTime } from "./context.ts";
import { type Reason, refusal } from "./reasons.ts";
import { Copy, DOUBLED } from "./copy.ts";
import { Database, type Probe } from "./database.ts";
import { eraseLog } from "./erase.ts";
import { erasedAuthors, isErasedCopy, refusalOfCopy, restores } from "./erased_copies.ts";
import { SYNC } from "./frames.ts";
import { contextOf, lastEditorInLog } from "./last_editor.ts";
import { type LoadPayload, optionsOf, probeOf, type YjsOptions } from "./probe.ts";
import { type EarlyTail, tailOf } from "./reader.ts";
import { PREFIX, wasErasedBetween } from "./records.ts";
import { type Relay, relay } from "./relay.ts";
import { Saves } from "./saves.ts";
import { stepsFor } from "./weight.ts";

export const NAME_BYTES_MAX = 480;
/** How long a load waits until the peers relay to it, in ms. Clients return when a node has died, which takes seconds to notice. */
const PEERS_MS = 250;
const IDLE_CHECK_MS = 20;
/** How long a shutdown waits to note that documents are closed, in ms. Another node makes up for the rest. */
const CLOSE_MS = 2_000;
/** How long an erasure waits for the other nodes to end their copies, in ms. A silent one does that when it reads the log. */
const ENDING_MS = 2_000;
const ERASED_TOPIC = "flotilla.documents.erased";

/** Keeps Hocuspocus from unloading a document. Without a message, it is not printed. */
const KEEP = new FlotillaError("conflict", "");

type Payloads = HookPayloadByName<unknown>;
type Fetching = { configuration?: { fetch?: (payload: object, ...rest: unknown[]) => unknown } };
type RunHooks = () => Promise<unknown>;

/** What Hocuspocus gets in place of a socket. */
export interface Watcher {
  connected(connection: Connection, copy: Copy): void;
  /** The client has sent all that the document lacked. */
  answered(connection: Connection): void;
}

/**
 * Gives each document of a Hocuspocus a `Copy`. It wraps the method that runs the hooks, because an extension would not
 * hear that a later hook has failed, and could not release a lease then.
 */
export class Copies {
  readonly watchers: WeakMap<object, Watcher> = new WeakMap();
  readonly database: Database;
  readonly #context: Context;
  /** Runs only those of the application. */
  readonly #hooks: Hocuspocus["hooks"];
  readonly #saves: Saves;
  /** The names whose load is being repeated without the application's hook. */
  readonly #doubled = new Set<string>();
  readonly #copies = new WeakMap<Document, Copy>();
  /** Those that have not ended. */
  readonly #open = new Set<Copy>();
  /** The `connectionConfig` of each load that only asks for a model: see `probeWithoutCopy`. */
  readonly #modelLoads = new WeakSet<object>();
  readonly #relays = new WeakMap<Document, Relay>();

  constructor(context: Context) {
    const { hocuspocus, cluster } = context;
    const hooks = hocuspocus.hooks.bind(hocuspocus), open = hocuspocus.openDirectConnection.bind(hocuspocus);
    this.#context = context;
    this.#hooks = hooks;
    this.database = new Database(context);
    this.#saves = new Saves(context, this.database);
    hocuspocus.hooks = (name, payload, callback) => {
      const { connectionConfig, document } = (payload ?? {}) as Partial<LoadPayload>;
      if (document !== undefined && this.#modelLoads.has(connectionConfig as object)) {
        // Later, Hocuspocus would tell the application that the model's cursor has left.
        if (!document.isDestroyed) document.destroy();
        return Promise.resolve();
      }
      const take = name === "onLoadDocument"
        ? (loaded: unknown) => callback?.(this.#screened(payload, loaded))
        : callback;
      const run: RunHooks = () => hooks(name, payload, take);
      return this.#around[name]?.(payload, run) ?? run();
    };
    const load = hocuspocus.loadDocument.bind(hocuspocus);
    hocuspocus.loadDocument = (name, ...rest) =>
      load(name, ...rest).catch((thrown: unknown) => {
        if (thrown !== DOUBLED) throw thrown;
        this.#doubled.add(name);
        return load(name, ...rest).finally(() => this.#doubled.delete(name));
      });
    // The extension `Database`, and those that extend it, apply what they fetch by themselves.
    for (const { configuration } of hocuspocus.configuration.extensions as Fetching[]) {
      const fetch = configuration?.fetch?.bind?.(configuration);
      if (configuration && fetch) {
        configuration.fetch = async (payload, ...rest) =>
          this.#screened(payload, await fetch(payload, ...rest));
      }
    }
    hocuspocus.openDirectConnection = async (name, given) => {
      const loaded = hocuspocus.documents.get(name);
      // A server expects to read what another one has written. If the copy ends by that, a new one is loaded.
      await this.#copies.get(loaded as Document)?.catchUp().catch((thrown: unknown) => {
        if (!hasCode(thrown, "closed")) throw thrown;
      });
      return await open(name, given);
    };
    cluster.onNodeRequest(ERASED_TOPIC, (data) => {
      const [name, contentType] = JSON.parse(data as string) as [string, string];
      this.#endErased(name, contentType);
      return "";
    });
    cluster.node.lifecycle.beforeStop(() => this.#flush());
  }

  readonly #around: {
    readonly [Name in HookName]?: (payload: Payloads[Name], run: RunHooks) => Promise<unknown>;
  } = {
    onLoadDocument: (payload, run) =>
      this.#load(payload, this.#doubled.has(payload.documentName) ? () => Promise.resolve() : run),
    // Hocuspocus would neither use nor destroy the document.
    afterLoadDocument: ({ document }, run) =>
      run().catch((thrown) => (document.destroy(), Promise.reject(thrown))),
    connected: ({ connection }, run) => {
      const copy = this.#copies.get(connection.document) as Copy;
      const holder = this.#context.budget.holders.get(connection);
      if (holder !== undefined) copy.footprint.holders.add(holder);
      this.watchers.get(connection.webSocket)?.connected(connection, copy);
      if (copy.isUnsaved && !connection.readOnly) this.#saves.visited(copy.name, connection.context);
      return run();
    },
    beforeSync: async ({ document, connection, type, payload }, run) => {
      await run();
      const copy = this.#copies.get(document) as Copy;
      const { budget } = this.#context;
      const holder = budget.holders.get(connection);
      if (copy.erasedAuthors !== undefined) {
        // A page may load its own copy after it has synced.
        const isRestoring = restores(authorsOf(type, payload), copy.erasedAuthors, document.store.clients);
        if (isRestoring) throw refusalOfCopy(copy.name);
      }
      if (type === SYNC.request) return await copy.encoding.turnFor(payload, holder);
      // Hocuspocus compares a reader's answer with the whole document.
      if (connection.readOnly) {
        await budget.turn(holder, stepsFor(0, copy.footprint.bytes + 20 * payload.length));
      } else await copy.footprint.admitEdit(payload, holder);
      copy.signal.throwIfAborted();
      if (type === SYNC.answer) this.watchers.get(connection.webSocket)?.answered(connection);
    },
    onStoreDocument: async (payload, run) => {
      const { document, lastTransactionOrigin: origin } = payload;
      // Hocuspocus queues a save for each debounce, also behind a slow one. The first of them has all edits.
      const isOfEdit = (origin as { source?: string } | null)?.source === "connection";
      if (!isOfEdit || this.#copies.get(document)?.isEdited === true) await this.#save(payload, run);
    },
    afterStoreDocument: async ({ document }, run) => document.isDestroyed ? undefined : await run(),
    beforeUnloadDocument: async ({ document }, run) => {
      await run();
      await this.#copies.get(document)?.writer.kept;
      await this.#copies.get(document)?.close();
      // Hocuspocus unloads by name, and the name may belong to a newer document.
      if (this.#context.hocuspocus.documents.get(document.name) !== document) throw KEEP;
    },
    beforeBroadcastStateless: (
      { document, payload },
      run,
    ) => (this.#relays.get(document)?.broadcast(payload), logged(run)),
    beforeHandleAwareness: async ({ document, connection, states }, run) => {
      await run();
      if (connection === undefined) return;
      this.#copies.get(document)?.footprint.admitCursors(
        states,
        this.#context.budget.holders.get(connection),
      );
      this.#relays.get(document)?.heardFrom(connection, states.keys());
    },
    onChange: (_, run) => logged(run),
    onAwarenessUpdate: (_, run) => logged(run),
    onStateless: (_, run) => logged(run),
    onDisconnect: (payload, run) => {
      // The credentials of the first client may have expired by the time that the document is closed.
      const copy = this.#copies.get(payload.document);
      const connectionConfig = { isAuthenticated: true, readOnly: false };
      if (copy !== undefined) {
        copy.probe = probeOf(this.#context, this.#hooks, { ...payload, connectionConfig });
      }
      return logged(run);
    },
    afterUnloadDocument: (_, run) => logged(run),
  };

  #screened(payload: object, loaded: unknown): unknown {
    const copy = this.#copies.get((payload as { document?: Document } | undefined)?.document as Document);
    return copy === undefined ? loaded : copy.unlessRebuilt(loaded);
  }

  async #load(payload: LoadPayload, run: RunHooks): Promise<void> {
    const { clock, consumers, logs, tally } = this.#context.cluster.node;
    const { document, documentName: name } = payload;
    checkName(name);
    if (!(document as unknown instanceof Y.Doc)) {
      const why =
        "Hocuspocus and Flotilla have two copies of yjs; install one, and load both by import or both by require";
      throw this.#explained(new FlotillaError("unsupported", `cannot load a document: ${why}`), name);
    }
    // The application's own errors reach the client as they are.
    const passing = new Set<unknown>([DOUBLED]);
    const pass = (thrown: unknown): never => {
      passing.add(thrown);
      throw thrown;
    };
    const hooks: Hocuspocus["hooks"] = (...args) => this.#hooks(...args).catch(pass);
    const probe: Probe = probeOf(this.#context, hooks, payload);
    const { budget } = this.#context;
    const holder = budget.holders.get(payload.connectionConfig);
    const copy = new Copy(this.#context, this.database, document, probe, holder, payload.context);
    const relaying = relay(this.#context, copy);
    this.#copies.set(document, copy);
    const early = await tailOf(logs.store, PREFIX + name).then(
      (tail): EarlyTail => ({ tail, readAt: clock.now() }),
      () => undefined,
    );
    const load = async (): Promise<void> => {
      try {
        await copy.load(() => run().catch(pass), early);
      } finally {
        // The document is also compared with the database.
        budget.spend(holder, 3 * copy.footprint.steps);
      }
    };
    await budget.load(holder, early?.tail?.bytes, load).catch((thrown: unknown) => {
      throw passing.has(thrown) ? thrown : this.#explained(thrown, name);
    });
    await inTime(clock, PEERS_MS, "reach the other nodes", relaying.confirmed).catch(() => {});
    copy.signal.throwIfAborted();
    const release = consumers.recordPresence(name);
    this.#relays.set(document, relaying);
    tally.documents = this.#open.add(copy).size;
    copy.signal.addEventListener("abort", () => {
      this.#open.delete(copy);
      tally.documents = this.#open.size;
      release();
    });
  }

  /** Logs why a document cannot be loaded. Its clients only learn that they should come back. */
  #explained(thrown: unknown, name: string): unknown {
    const { logger } = this.#context.cluster.node;
    // The budget has logged that.
    if (
      hasCode(thrown, "too-large") || (thrown as { reason?: Reason } | undefined)?.reason === "memory-limit"
    ) return thrown;
    logger.warn("cannot load a document", { document: shown(name), reason: reasonOf(thrown) });
    return thrown instanceof FlotillaError ? refusal("try-again-later", thrown.code, thrown.message) : thrown;
  }

  async #save(payload: Payloads["onStoreDocument"], run: RunHooks): Promise<void> {
    const copy = this.#copies.get(payload.document) as Copy, { name } = copy;
    // Hocuspocus has an empty context for the server's own edit, and for one that has waited for another node's.
    if (contextOf(payload.lastTransactionOrigin) === undefined) {
      payload.lastContext = await copy.lastEditor.context();
    }
    const { lastContext } = payload;
    let running: Promise<unknown> | undefined, skip: unknown;
    const repeat = (): void => this.#saves.repeat(name, lastContext), saved = this.#saves.begin(name);
    const mayHaveOverwritten = (): void => (copy.writer.markUnsaved(), repeat());
    // With this error, a hook says that it has stored the document, and that no other needs to.
    const runHooks: RunHooks = () =>
      running = run().catch((thrown) =>
        thrown?.name === "SkipFurtherHooksError" ? skip = thrown : Promise.reject(thrown)
      );
    try {
      if (await copy.save(runHooks, this.#saves.counts(lastContext))) saved();
      else mayHaveOverwritten();
    } catch (thrown) {
      if (copy.fate === "document-erased") return;
      repeat();
      // A hook that has taken too long may still write, and overwrite a later save.
      running?.then(mayHaveOverwritten, () => {});
      throw thrown;
    }
    if (skip !== undefined) throw skip;
  }

  /**
   * Resolves with a probe of a document that this node need not have open. Only a load shows the class of Hocuspocus's
   * documents, and their options. So this begins one, whose empty document is the probe's model, and which opens nothing.
   */
  async probeWithoutCopy(name: string, context: unknown): Promise<{ probe: Probe; options: YjsOptions }> {
    const { hocuspocus: instance } = this.#context;
    const request = new Request("http://localhost");
    const modelConfig = { isAuthenticated: true, readOnly: true };
    this.#modelLoads.add(modelConfig);
    const document = await instance.loadDocument(name, request, "server", modelConfig, context);
    const probe = probeOf(this.#context, this.#hooks, {
      instance,
      context,
      document,
      documentName: name,
      socketId: "server",
      connectionConfig: { ...modelConfig },
      requestHeaders: request.headers,
      requestParameters: new URLSearchParams(),
    });
    return { probe, options: optionsOf(document) };
  }

  /** Resolves with undefined if the document has no last editor, or if this node cannot read her context. */
  async lastContextOf(name: string): Promise<unknown> {
    const copy = this.#copyOf(name);
    return await copy?.lastEditor.context() ?? (await lastEditorInLog(this.#context, name))?.context;
  }

  #copyOf(name: string): Copy | undefined {
    return this.#copies.get(this.#context.hocuspocus.documents.get(name) as Document);
  }

  /** Resolves when the store has all edits of an open document. Rejects if its copy ends first. */
  kept(document: Document): Promise<unknown> {
    return (this.#copies.get(document) as Copy).writer.kept;
  }

  /** See `Documents.erase`. */
  async erase(name: string): Promise<void> {
    checkName(name);
    const contentType = await eraseLog(this.#context, name);
    this.#endErased(name, contentType);
    if (!await isOpenElsewhere(this.#context, name).catch(() => true)) return;
    const erasure = JSON.stringify([name, contentType]);
    await this.#context.cluster.requestNodes(ERASED_TOPIC, erasure, { timeoutMs: ENDING_MS });
  }

  /** Spares a copy that was loaded after the erasure. */
  #endErased(name: string, contentType: string): void {
    const copy = this.#copyOf(name);
    if (copy !== undefined && wasErasedBetween(copy.writer.contentType as string, contentType)) {
      copy.end("document-erased");
    }
  }

  /** Rejects if a page brings a copy of an erased document. That must precede the load, which would fill in a template. */
  async refuseErasedCopy(name: string, stateVector: () => Promise<Uint8Array | undefined>): Promise<void> {
    checkName(name);
    const copy = this.#copyOf(name);
    if (copy !== undefined && copy.erasedAuthors === undefined) return;
    const explain = (thrown: unknown): never => {
      throw this.#explained(thrown, name);
    };
    const erased = await erasedAuthors(this.#context, name).catch(explain);
    const brought = erased && await stateVector();
    if (erased === undefined || brought === undefined) return;
    const isCopy = await isErasedCopy(this.#context, name, erased, authorsOf(SYNC.request, brought)).catch(
      explain,
    );
    if (isCopy) throw refusalOfCopy(name);
  }

  /** See `Documents.replaced`. */
  async replaced(name: string): Promise<Uint8Array | undefined> {
    checkName(name);
    return await this.database.replaced(name);
  }

  /** Saves what the clients have left behind. The shutdown waits for that until its deadline. */
  async #flush(): Promise<void> {
    const { hocuspocus, cluster: { node: { clock, lifecycle } } } = this.#context;
    const isSaving = ({ document, name }: Copy): boolean =>
      document.saveMutex.isLocked() || hocuspocus.debouncer.isDebounced(`onStoreDocument-${name}`);
    do {
      hocuspocus.flushPendingStores();
      await Promise.allSettled(Array.from(this.#open.values(), ({ writer }) => writer.kept));
      await sleep(clock, IDLE_CHECK_MS);
    } while (!lifecycle.hasStopped && this.#open.values().some(isSaving));
    await Promise.all(Array.from(this.#open, async (copy) => {
      await within(clock, CLOSE_MS, copy.close(), () => {});
      copy.end("try-again-later");
    }));
  }
}

/** Hocuspocus logs the error of such a hook, and then leaves a rejection unhandled, which would end the process. */
function logged(run: RunHooks): Promise<unknown> {
  return run().catch(() => {});
}

/** Returns the authors in a client's state vector or update. A malformed one has none, and is refused later. */
function authorsOf(type: number, payload: Uint8Array): number[] {
  try {
    return [...(type === SYNC.request ? Y.decodeStateVector(payload) : Y.parseUpdateMeta(payload).to).keys()];
  } catch {
    return [];
  }
}

/** Throws `invalid-option`. */
export function checkName(name: string): void {
  // Hocuspocus refuses a name of spaces, but with an error that has no code.
  if (isName(name, NAME_BYTES_MAX) && name.trim() !== "") return;
  const rule =
    `its name must be 1 to ${NAME_BYTES_MAX} bytes of text without control characters, and not only spaces`;
  throw refusal("invalid-name", "invalid-option", `cannot use the document ${shown(name)}: ${rule}`);
}
