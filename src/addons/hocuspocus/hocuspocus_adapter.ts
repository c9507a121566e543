/**
 * All that Flotilla knows of the insides of Hocuspocus. No other file holds the application's instance.
 *
 * The tables below list the members that Flotilla uses, and are checked. These assumptions about behaviour cannot be
 * checked, so test/addons/hocuspocus/versions.verify.ts runs the tests with the oldest and the newest version:
 *
 * 1. Each hook runs through `instance.hooks()`, even if no extension has it. `beforeHandleAwareness` needs an extension.
 * 2. Each load runs through `instance.loadDocument()`, which registers nothing. After a failed `onLoadDocument`, it calls
 *    `closeConnections(name)`.
 * 3. All hooks of one sign-in and of its load get the same `connectionConfig`, and the `request` of the socket.
 * 4. `beforeSync` is the last hook before an edit is applied. `connected` precedes all frames with content but cursors.
 * 5. Hocuspocus gives a client the `reason` of a hook's error, and prints the error only if it has a message.
 * 6. The origin of an update has a `source`. That of the Redis extension causes no save.
 * 7. The debouncer knows a pending save as `onStoreDocument-NAME`, and a running save holds `saveMutex`.
 * 8. An unload ends in the turn in which `beforeUnloadDocument` resolves. If that hook rejects, the document stays.
 * 9. `getClients()` returns the set by which Hocuspocus removes the cursors of a closed connection.
 * 10. The extension `Database` applies the result of its `configuration.fetch` by itself.
 */
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { having } from "../../lib/option_rules.ts";
import {
  type Connection,
  type Document,
  type Hocuspocus,
  type HookName,
  type HookPayloadByName,
  Y,
} from "../../lib/runtime/packages/yjs.ts";
import { demandMembers, type Members, missingMember } from "./members.ts";

const PACKAGE = { name: "@hocuspocus/server", tested: "4.8.0" } as const;

/** Checked at the start. */
const INSTANCE_MEMBERS: Members = {
  function: [
    "hooks",
    "loadDocument",
    "createDocument",
    "unloadDocument",
    "storeDocumentHooks",
    "flushPendingStores",
    "closeConnections",
    "openDirectConnection",
    "debouncer.isDebounced",
    "documents.delete",
    "loadingDocuments.has",
    "configuration.extensions.push",
  ],
  number: ["configuration.debounce", "configuration.timeout"],
};
/** Checked at the start. */
const CLIENT_MEMBERS: Members = { function: ["handleMessage", "handleClose", "touch"] };
/** Checked at each load, since only a load shows this class. */
const DOCUMENT_MEMBERS: Members = {
  function: [
    "getConnections",
    "getConnectionsCount",
    "hasConnection",
    "getClients",
    "removeDirectConnection",
    "merge",
    "saveMutex.isLocked",
  ],
  object: ["awareness.states", "awareness.meta"],
  string: ["name"],
};
/** Checked when a client has opened a document, since only that shows this class. */
const CONNECTION_MEMBERS: Members = {
  function: ["close", "onClose", "waitForPendingMessages", "sendStateless"],
  object: ["document", "webSocket"],
  string: ["messageAddress"],
};

/** The origin of what other nodes have sent (assumption 6). */
export const REMOTE = { source: "redis" } as const;
/** If `onLoadDocument` throws this, the document is loaded again without the application's hook (assumption 5). */
export const LOAD_WITHOUT_HOOK: FlotillaError = new FlotillaError("conflict", "");
/** If `onLoadDocument` throws this, the load is repeated on a new document (assumption 5). */
export const LOAD_AGAIN: FlotillaError = new FlotillaError("conflict", "");
/** Keeps Hocuspocus from unloading a document (assumptions 5 and 8). */
const KEEP = new FlotillaError("conflict", "");

export type Payloads = HookPayloadByName<unknown>;
export type LoadPayload = Payloads["onLoadDocument"];
/** Runs a hook of all extensions. The callback gets the result of each. */
export type Hooks = Hocuspocus["hooks"];
export type RunHooks = () => Promise<unknown>;
/** Hocuspocus's side of one socket. */
export type Client = Pick<
  ReturnType<Hocuspocus["handleConnection"]>,
  "handleMessage" | "handleClose" | "touch"
>;
/** What Hocuspocus takes for a socket. */
export type Wire = Parameters<Hocuspocus["handleConnection"]>[0];

/** What runs around each hook. `run` goes on towards the application's hook, and `give` takes a result in its place. */
export type Around = {
  readonly [Name in HookName]?: (
    payload: Payloads[Name],
    run: RunHooks,
    give: (result: unknown) => void,
  ) => Promise<unknown>;
};

/** Decides on the rights of clients. */
export interface Guard {
  readonly around: Around;
  /** The application has called `closeConnections(name)`. */
  closeEverywhere(name: string): void;
}

/** Joins the documents to their logs. */
export interface Keeper {
  readonly around: Around;
  /** Returns what Hocuspocus may apply of what the application has loaded for `document`. */
  screen(document: Document, loaded: unknown): unknown;
  /** Runs before `openDirectConnection(name)`. */
  catchUp(name: string): Promise<void>;
}

type Fetching = {
  configuration?: { fetch?: (payload?: Partial<LoadPayload>, ...rest: unknown[]) => unknown };
};

export class HocuspocusAdapter {
  /** Runs only the application's hooks. */
  readonly ownHooks: Hooks;
  readonly #instance: Hocuspocus;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** The loads that are being repeated, by name, each with the error that has asked for that. */
  readonly #repeatedLoads = new Map<string, FlotillaError>();
  /** The names whose load has just failed. */
  readonly #failedLoads = new Set<string>();
  /** The `connectionConfig` of each load by `modelLoad()`. */
  readonly #modelLoads = new WeakSet<object>();

  /**
   * Changes nothing until `install()`.
   *
   * @throws FlotillaError `invalid-option` unless `instance` is an unused Hocuspocus, or `unsupported` if it lacks a member
   */
  constructor(instance: Hocuspocus, { clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    if (!having("handleConnection")(instance) || instance.documents?.size > 0) {
      const rule =
        "pass a new Hocuspocus() of @hocuspocus/server 4 that has no document open, and not a Server";
      throw new FlotillaError("invalid-option", `cannot share the documents of ${shown(instance)}: ${rule}`);
    }
    demandMembers(PACKAGE, "Hocuspocus", instance, INSTANCE_MEMBERS);
    demandClientMembers(instance);
    this.ownHooks = instance.hooks.bind(instance);
    this.#instance = instance;
    this.#clock = clock;
    this.#logger = logger;
  }

  // --- Replacing members ---

  /** Each hook then passes `guard`, and then `keeper`. An extension would not hear that a later hook has failed. */
  install(guard: Guard, keeper: Keeper): void {
    this.#wrapHooks([this.#around, guard.around, keeper.around], keeper);
    this.#wrapFetches(keeper);
    const instance = this.#instance;
    const load = instance.loadDocument.bind(instance);
    const open = instance.openDirectConnection.bind(instance);
    const closeHere = instance.closeConnections.bind(instance);
    const loadOrRepeat: typeof load = (name, ...rest) =>
      load(name, ...rest).catch((thrown: unknown) => {
        if (thrown !== LOAD_AGAIN && thrown !== LOAD_WITHOUT_HOOK) throw thrown;
        this.#repeatedLoads.set(name, thrown as FlotillaError);
        return loadOrRepeat(name, ...rest).finally(() => this.#repeatedLoads.delete(name));
      });
    instance.loadDocument = loadOrRepeat;
    instance.openDirectConnection = async (name, context) => {
      await keeper.catchUp(name);
      return await open(name, context);
    };
    instance.closeConnections = (name) => {
      closeHere(name);
      // A failed load concerns no other node (assumption 2).
      if (name && !this.#failedLoads.delete(name)) guard.closeEverywhere(name);
    };
    // Without this, cursors would pass the limits unseen (assumption 1).
    instance.configuration.extensions.push({ beforeHandleAwareness: () => Promise.resolve() });
  }

  /** `layers` begins with the outermost one. */
  #wrapHooks(layers: readonly Around[], keeper: Keeper): void {
    this.#instance.hooks = (name, payload, callback) => {
      const { connectionConfig, document } = (payload ?? {}) as Partial<LoadPayload>;
      if (document !== undefined && this.#modelLoads.has(connectionConfig as object)) {
        // Later, Hocuspocus would tell the application that the model's cursor has left.
        if (!document.isDestroyed) document.destroy();
        return Promise.resolve();
      }
      const give = (result: unknown): unknown => callback?.(result);
      const runOwn: RunHooks = () => {
        if (name !== "onLoadDocument") return this.ownHooks(name, payload, callback);
        const { documentName } = payload as LoadPayload;
        if (this.#repeatedLoads.get(documentName) === LOAD_WITHOUT_HOOK) return Promise.resolve();
        return this.ownHooks(
          name,
          payload,
          (loaded: unknown) => give(keeper.screen(document as Document, loaded)),
        );
      };
      const runFrom = (at: number): Promise<unknown> => {
        if (at === layers.length) return runOwn();
        const run: RunHooks = () => runFrom(at + 1);
        return layers[at]?.[name]?.(payload, run, give) ?? run();
      };
      return runFrom(0);
    };
  }

  /** See assumption 10. It also holds for the extensions that extend `Database`. */
  #wrapFetches(keeper: Keeper): void {
    for (const { configuration } of this.#instance.configuration.extensions as Fetching[]) {
      const fetch = configuration?.fetch?.bind?.(configuration);
      if (!configuration || !fetch) continue;
      configuration.fetch = async (payload, ...rest) =>
        keeper.screen(payload?.document as Document, await fetch(payload, ...rest));
    }
  }

  /** Makes up for what Hocuspocus leaves undone. */
  readonly #around: Around = {
    onLoadDocument: ({ documentName }, run) =>
      run().catch((thrown: unknown) => {
        this.#failedLoads.add(documentName);
        throw thrown;
      }),
    // Hocuspocus would neither use nor destroy the document.
    afterLoadDocument: ({ document }, run) =>
      run().catch((thrown: unknown) => {
        document.destroy();
        throw thrown;
      }),
    connected: ({ connection }, run) => {
      const flaw = missingMember(PACKAGE, "Connection", connection, CONNECTION_MEMBERS);
      if (flaw === undefined) return run();
      this.#logger.error("cannot open a document for a client", { reason: flaw.message });
      return Promise.reject(flaw);
    },
    beforeUnloadDocument: async ({ document }, run) => {
      await run();
      // Hocuspocus unloads by name, and the name may belong to a newer document.
      if (this.documents.get(document.name) !== document) throw KEEP;
    },
    beforeBroadcastStateless: neverRejecting,
    onChange: neverRejecting,
    onAwarenessUpdate: neverRejecting,
    onStateless: neverRejecting,
    onDisconnect: neverRejecting,
    afterUnloadDocument: neverRejecting,
  };

  // --- The configuration ---

  hasHook(name: HookName): boolean {
    return this.#instance.configuration.extensions.some((extension) => typeof extension[name] === "function");
  }

  /** How long Hocuspocus waits for further edits before a save. */
  get debounceMs(): number {
    return this.#instance.configuration.debounce;
  }

  /** Hocuspocus closes a socket that is quiet for so long, unless `Client.touch()` is called. */
  get idleTimeoutMs(): number {
    return this.#instance.configuration.timeout;
  }

  /** Hocuspocus closes a socket on which more documents sign in at once. */
  get pendingDocumentsMax(): number {
    return this.#instance.configuration.maxPendingDocuments ?? Infinity;
  }

  // --- Sockets and documents ---

  accept(wire: Wire, request: Request): Client {
    return this.#instance.handleConnection(wire, request);
  }

  /** The loaded documents, by name. */
  get documents(): ReadonlyMap<string, Document> {
    return this.#instance.documents;
  }

  isLoading(name: string): boolean {
    return this.#instance.loadingDocuments.has(name);
  }

  /** Whether the current load follows `LOAD_AGAIN` or `LOAD_WITHOUT_HOOK`. */
  isRepeatingLoad(name: string): boolean {
    return this.#repeatedLoads.has(name);
  }

  /** Resolves with the loaded document, and loads it if necessary. Nothing keeps it open. */
  load(name: string, context: unknown): Promise<Document> {
    const rights = { isAuthenticated: true, readOnly: false };
    return this.#instance.createDocument(name, new Request("http://localhost"), "server", rights, context);
  }

  /**
   * Resolves with what `onLoadDocument` would get, but opens nothing. Only a load shows the class of Hocuspocus's documents,
   * and their options. The payload's document is empty and destroyed, and serves as a model for `documentLike()`.
   */
  async modelLoad(documentName: string, context: unknown): Promise<LoadPayload> {
    const instance = this.#instance;
    const request = new Request("http://localhost");
    const rights = { isAuthenticated: true, readOnly: true };
    this.#modelLoads.add(rights);
    return {
      instance,
      context,
      document: await instance.loadDocument(documentName, request, "server", rights, context),
      documentName,
      socketId: "server",
      connectionConfig: { ...rights },
      requestHeaders: request.headers,
      requestParameters: new URLSearchParams(),
    };
  }

  /** Loads a document, and keeps it open until `release()`. */
  async hold(name: string, context: unknown): Promise<Document> {
    return (await this.#instance.openDirectConnection(name, context)).document as Document;
  }

  /** `disconnect()` would save at once, also without a change. This way, edits share a save as those of a page do. */
  release(document: Document): void {
    document.removeDirectConnection();
    void this.unload(document);
  }

  /** Does nothing while the document has a client or a save. */
  async unload(document: Document): Promise<void> {
    await this.#instance.unloadDocument(document);
  }

  /** Calls `fire` when an unload is over whose `beforeUnloadDocument` ends in this turn (assumption 8). */
  afterUnload(fire: () => void): void {
    this.#clock.timer(0, fire);
  }

  /** Closes a document for its clients, and makes Hocuspocus forget it without a save. */
  discard(document: Document, reason: string): void {
    // Version 4.11 keeps the payload of a failed save, and with that the document.
    const { documents, failedStores } = this.#instance as Hocuspocus & {
      failedStores?: Map<string, unknown>;
    };
    for (const connection of document.getConnections()) connection.close({ code: 1000, reason });
    if (documents.get(document.name) === document) {
      documents.delete(document.name);
      failedStores?.delete(document.name);
    }
    document.destroy();
  }

  // --- Saving ---

  /** Runs the hooks that store, without the debounce. Also resolves if they fail. */
  async saveNow(document: Document, lastContext: unknown): Promise<void> {
    const instance = this.#instance;
    await instance.storeDocumentHooks(document, {
      instance,
      document,
      documentName: document.name,
      clientsCount: document.getConnectionsCount(),
      lastContext,
      lastTransactionOrigin: localOrigin(lastContext),
    }, true);
  }

  /** Begins all saves that wait for the debounce. */
  flushSaves(): void {
    this.#instance.flushPendingStores();
  }

  /** Whether a save runs, or waits for the debounce (assumption 7). */
  isSaving({ name, saveMutex }: Document): boolean {
    return saveMutex.isLocked() || this.#instance.debouncer.isDebounced(`onStoreDocument-${name}`);
  }
}

/** Only a socket shows this class. One that sends nothing runs no hook. */
function demandClientMembers(instance: Hocuspocus): void {
  const silent = { readyState: 1, send: (): void => {}, close: (): void => {} };
  const client: Partial<Client> = instance.handleConnection(silent, new Request("http://localhost"));
  client?.handleClose?.();
  demandMembers(PACKAGE, "ClientConnection", client, CLIENT_MEMBERS);
}

/** Hocuspocus logs the error of such a hook, and then leaves a rejection unhandled, which would end the process. */
function neverRejecting(_payload: unknown, run: RunHooks): Promise<unknown> {
  return run().catch(() => {});
}

// --- Documents ---

/** Returns why Flotilla cannot use a document that Hocuspocus has created, or undefined if it can. */
export function flawOf(document: Document): FlotillaError | undefined {
  if (!(document as unknown instanceof Y.Doc)) {
    const why =
      "Hocuspocus and Flotilla have two copies of yjs; install one, and load both by import or both by require";
    return new FlotillaError("unsupported", `cannot load a document: ${why}`);
  }
  return missingMember(PACKAGE, "Document", document, DOCUMENT_MEMBERS);
}

/** Returns an empty document of the model's class. Flotilla does not import Hocuspocus, so that it is always the application's own. */
export function documentLike(model: Document, options: object | undefined): Document {
  const Class = model.constructor as new (name: string, options?: object) => Document;
  return new Class(model.name, options);
}

/** The clientIDs of the cursors that leave with `connection`. Changing the set changes that (assumption 9). */
export function cursorsOf(document: Document, connection: Connection): Set<number> {
  return document.getClients(connection);
}

// --- Origins and errors ---

/** The origin of the server's own edit. Hocuspocus saves it, and gives `context` to the hooks. */
export function localOrigin(context?: unknown): object {
  return { source: "local", context };
}

/** Returns undefined unless an update or a cursor has come from a client of this node. */
export function connectionOf(origin: unknown): Connection | undefined {
  return (origin as { connection?: Connection } | null | undefined)?.connection;
}

export function isFromClient(origin: unknown): boolean {
  return (origin as { source?: string } | null | undefined)?.source === "connection";
}

/** Whether y-protocols has removed cursors because they were not renewed. */
export function isCursorTimeout(origin: unknown): boolean {
  return origin === "timeout";
}

/** Returns the context in the origin of a transaction. That of a server's own edit may have none. */
export function contextOf(origin: unknown): unknown {
  return connectionOf(origin)?.context ?? (origin as { context?: unknown } | null | undefined)?.context;
}

/** With such an error, a hook says that it has stored the document, and that no other needs to. */
export function skipsFurtherHooks(thrown: unknown): boolean {
  return (thrown as Error | null | undefined)?.name === "SkipFurtherHooksError";
}
