import { sleep } from "../../lib/clock.ts";
import { FlotillaError, hasCode, reasonOf, shown } from "../../lib/errors.ts";
import { isName } from "../../lib/ids.ts";
import { within } from "../../lib/within.ts";
import { type Connection, type Document, Y } from "../../lib/runtime/packages/yjs.ts";
import { isOpenElsewhere } from "./audience.ts";
import { type Context, inTime } from "./context.ts";
import { type Reason, refusal } from "./reasons.ts";
import { Copy } from "./copy.ts";
import { Database, type Probe } from "./database.ts";
import { eraseLog } from "./erase.ts";
import { erasedAuthors, isErasedCopy, refusalOfCopy, restores } from "./erased_copies.ts";
import { SYNC } from "./frames.ts";
import {
  type Around,
  contextOf,
  flawOf,
  type Hooks,
  isFromClient,
  type Keeper,
  LOAD_AGAIN,
  LOAD_WITHOUT_HOOK,
  type LoadPayload,
  type Payloads,
  type RunHooks,
  skipsFurtherHooks,
} from "./hocuspocus_adapter.ts";
import { lastEditorInLog } from "./last_editor.ts";
import { optionsOf, probeOf, type YjsOptions } from "./probe.ts";
import { type EarlyTail, tailOf } from "./reader.ts";
import { PREFIX, wasErasedBetween } from "./records.ts";
import { type Relay, relay } from "./relay.ts";
import { Saves } from "./saves.ts";
import { stepsFor } from "./weight.ts";
import { authorsOf } from "./yjs_adapter.ts";

export const NAME_BYTES_MAX = 480;
/** How long a load waits until the peers relay to it, in ms. Clients return when a node has died, which takes seconds to notice. */
const PEERS_MS = 250;
const IDLE_CHECK_MS = 20;
/** How long a shutdown waits to note that documents are closed, in ms. Another node makes up for the rest. */
const CLOSE_MS = 2_000;
/** How long an erasure waits for the other nodes to end their copies, in ms. A silent one does that when it reads the log. */
const ENDING_MS = 2_000;
const ERASED_TOPIC = "flotilla.documents.erased";

/** What Hocuspocus gets in place of a socket. */
export interface Watcher {
  connected(connection: Connection, copy: Copy): void;
  /** The client has sent all that the document lacked. */
  answered(connection: Connection): void;
}

/** Gives each document of a Hocuspocus a `Copy`. */
export class Copies implements Keeper {
  readonly watchers: WeakMap<object, Watcher> = new WeakMap();
  readonly database: Database;
  readonly #context: Context;
  readonly #saves: Saves;
  readonly #copies = new WeakMap<Document, Copy>();
  /** Those that have not ended. */
  readonly #open = new Set<Copy>();
  readonly #relays = new WeakMap<Document, Relay>();
  /** By the `connectionConfig` of a sign-in. */
  readonly #earlyTails = new WeakMap<object, Promise<EarlyTail | undefined>>();

  constructor(context: Context) {
    const { cluster } = context;
    this.#context = context;
    this.database = new Database(context);
    this.#saves = new Saves(context, this.database);
    cluster.onNodeRequest(ERASED_TOPIC, (data) => {
      const [name, contentType] = JSON.parse(data as string) as [string, string];
      this.#endErased(name, contentType);
      return "";
    });
    cluster.node.lifecycle.beforeStop(() => this.#flush());
  }

  readonly around: Around = {
    onLoadDocument: (payload, run) => this.#load(payload, run),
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
        const isRestoring = restores(authorsInSync(type, payload), copy.erasedAuthors, authorsOf(document));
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
      if (!isFromClient(origin) || this.#copies.get(document)?.isEdited === true) {
        await this.#save(payload, run);
      }
    },
    afterStoreDocument: async ({ document }, run) => document.isDestroyed ? undefined : await run(),
    beforeUnloadDocument: async ({ document }, run) => {
      await run();
      await this.#copies.get(document)?.writer.kept;
      await this.#copies.get(document)?.close();
    },
    beforeBroadcastStateless: ({ document, payload }, run) => {
      this.#relays.get(document)?.broadcast(payload);
      return run();
    },
    beforeHandleAwareness: async ({ document, connection, states }, run) => {
      await run();
      if (connection === undefined) return;
      this.#copies.get(document)?.footprint.admitCursors(
        states,
        this.#context.budget.holders.get(connection),
      );
      this.#relays.get(document)?.heardFrom(connection, states.keys());
    },
    onDisconnect: (payload, run) => {
      // The credentials of the first client may have expired by the time that the document is closed.
      const copy = this.#copies.get(payload.document);
      const connectionConfig = { isAuthenticated: true, readOnly: false };
      if (copy !== undefined) {
        copy.probe = probeOf(this.#context, this.#context.hocuspocus.ownHooks, {
          ...payload,
          connectionConfig,
        });
      }
      return run();
    },
  };

  screen(document: Document, loaded: unknown): unknown {
    const copy = this.#copies.get(document);
    return copy === undefined ? loaded : copy.unlessRebuilt(loaded);
  }

  /** A server expects to read what another one has written. If the copy ends by that, a new one is loaded. */
  async catchUp(name: string): Promise<void> {
    await this.#copyOf(name)?.catchUp().catch((thrown: unknown) => {
      if (!hasCode(thrown, "closed")) throw thrown;
    });
  }

  /** Begins the first read of the load that a sign-in will cause, so that it shares a round trip with the gate's. */
  readAhead(name: string, connectionConfig: object): void {
    checkName(name);
    const { hocuspocus } = this.#context;
    if (hocuspocus.documents.has(name) || hocuspocus.isLoading(name)) return;
    this.#earlyTails.set(connectionConfig, this.#readTail(name));
  }

  /** Resolves with undefined if the store fails. */
  #readTail(name: string): Promise<EarlyTail | undefined> {
    const { clock, logs } = this.#context.cluster.node;
    return tailOf(logs.store, PREFIX + name).then((tail) => ({ tail, readAt: clock.now() }), () => undefined);
  }

  async #load(payload: LoadPayload, run: RunHooks): Promise<void> {
    const { clock, consumers, tally } = this.#context.cluster.node;
    const { document, documentName: name } = payload;
    checkName(name);
    const flaw = flawOf(document);
    if (flaw !== undefined) throw this.#explained(flaw, name);
    // The application's own errors reach the client as they are.
    const passing = new Set<unknown>([LOAD_AGAIN, LOAD_WITHOUT_HOOK]);
    const pass = (thrown: unknown): never => {
      passing.add(thrown);
      throw thrown;
    };
    const hooks: Hooks = (...args) => this.#context.hocuspocus.ownHooks(...args).catch(pass);
    const probe: Probe = probeOf(this.#context, hooks, payload);
    const { budget } = this.#context;
    const holder = budget.holders.get(payload.connectionConfig);
    const copy = new Copy(this.#context, this.database, document, probe, holder, payload.context);
    const relaying = relay(this.#context, copy);
    this.#copies.set(document, copy);
    const early = await (this.#earlyTails.get(payload.connectionConfig) ?? this.#readTail(name));
    this.#earlyTails.delete(payload.connectionConfig);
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
    const runHooks: RunHooks = () =>
      running = run().catch((thrown) => skipsFurtherHooks(thrown) ? skip = thrown : Promise.reject(thrown));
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

  /** Resolves with a probe of a document that this node need not have open. */
  async probeWithoutCopy(name: string, context: unknown): Promise<{ probe: Probe; options: YjsOptions }> {
    const { hocuspocus } = this.#context;
    const payload = await hocuspocus.modelLoad(name, context);
    return {
      probe: probeOf(this.#context, hocuspocus.ownHooks, payload),
      options: optionsOf(payload.document),
    };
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
    const isCopy = await isErasedCopy(this.#context, name, erased, authorsInSync(SYNC.request, brought))
      .catch(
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
    const isSaving = ({ document }: Copy): boolean => hocuspocus.isSaving(document);
    do {
      hocuspocus.flushSaves();
      await Promise.allSettled(Array.from(this.#open.values(), ({ writer }) => writer.kept));
      await sleep(clock, IDLE_CHECK_MS);
    } while (!lifecycle.hasStopped && this.#open.values().some(isSaving));
    await Promise.all(Array.from(this.#open, async (copy) => {
      await within(clock, CLOSE_MS, copy.close(), () => {});
      copy.end("try-again-later");
    }));
  }
}

/** Returns the authors in a client's state vector or update. A malformed one has none, and is refused later. */
function authorsInSync(type: number, payload: Uint8Array): number[] {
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
