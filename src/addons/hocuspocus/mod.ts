/**
 * Runs an application's Hocuspocus on several nodes, so that shared documents keep what they show as saved: see
 * docs/documents.md.
 *
 * @example
 * ```ts
 * import { Hocuspocus } from "@hocuspocus/server";
 * import { documents } from "flotilla/hocuspocus";
 *
 * await serve(cluster, { port: 8080, authenticate, authorize, protocols: [documents(cluster, new Hocuspocus())] });
 * ```
 * @module
 */
import type { ClusterManager } from "../../node/manager.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { callable, checkOptions, whole } from "../../lib/option_rules.ts";
import { USER_BYTES_PER_HOUR_DEFAULT } from "../../lib/load/growth.ts";
import type { Doc, Hocuspocus } from "../../lib/runtime/packages/yjs.ts";
import type { ServedProtocol } from "../../server/protocols.ts";
import { PLAIN_PATH } from "../../server/routes.ts";
import { Budget } from "./budget.ts";
import type { HookContext } from "./context.ts";
import { Copies } from "./copies.ts";
import { ADDRESS_BYTES_MAX } from "./frames.ts";
import { Gate } from "./gate.ts";
import { HocuspocusAdapter } from "./hocuspocus_adapter.ts";
import { serveOperators } from "./operators.ts";
import { routesOf } from "./routes.ts";
import { Stamps } from "./stamps.ts";
import { type DocumentList, type DocumentListOptions, Upkeep } from "./upkeep.ts";
import { checkYjs } from "./yjs_adapter.ts";

export type { DocumentList, DocumentListOptions, ListedDocument } from "./upkeep.ts";

const DOCUMENT_BYTES_DEFAULT = 16 * 1_048_576;
/** No runtime's socket takes more than 64 MiB. */
const DOCUMENT_BYTES_LIMIT = 63 * 1_048_576;
const HOOK_TIMEOUT_MS_DEFAULT = 30_000;

const served = new WeakSet<ClusterManager>();

/** The options of `documents()`. Use the same values on all nodes. */
export interface DocumentsOptions<Context = HookContext> {
  /** Where Hocuspocus's providers connect. Those of y-websocket add the document's name, which is not possible below `/`. Default `/collab`. */
  readonly path?: string | undefined;
  /**
   * Deletes the log of a document that nobody has had open for this many milliseconds. Set it only if `onStoreDocument`
   * keeps the documents. At least 1,000. Default: logs stay.
   */
  readonly keepMs?: number | undefined;
  /** The size up to which clients may fill a document, in bytes. At most 63 MiB; default 16 MiB. */
  readonly documentBytesMax?: number | undefined;
  /**
   * The heap that the open documents of a node may take, in bytes, by an estimate. A table takes twenty times its encoded
   * size. Default: an eighth of the process's memory, and at most 1 GiB.
   */
  readonly memoryBytesMax?: number | undefined;
  /** How many bytes one user, or one address without a user, may add to documents in an hour, through each node. Default 32 MiB, or twice `documentBytesMax` if that is more. */
  readonly userBytesPerHour?: number | undefined;
  /** A call of `onLoadDocument` or `onStoreDocument` that takes longer than this many milliseconds counts as failed. Default 30,000. */
  readonly hookTimeoutMs?: number | undefined;
  /**
   * Finds the user in the context that `onAuthenticate` has returned, so that `user().close()` and `reauthorize()` reach
   * her documents. Default: `context.userId ?? context.user?.id`.
   */
  readonly userId?: ((context: Context) => string | number | null | undefined) | undefined;
}

/** The shared documents of a cluster. Pass this object in the option `protocols`. */
export interface Documents extends ServedProtocol {
  /** Resolves with a page of the documents in the store, open or closed. Those that only your database has are not listed. */
  list(options?: DocumentListOptions): Promise<DocumentList>;
  /**
   * Resolves with a private copy of a document, or with undefined if it was erased, or if neither the store nor
   * `onLoadDocument` has content for it. Opens, creates and saves nothing. The hook gets `context`, by default that of the last editor. Rejects like `erase()`, or
   * with the hook's error.
   */
  read(name: string, context?: object): Promise<Doc | undefined>;
  /**
   * Opens or creates a document, and runs `change` in one transaction. Resolves with its result when the store has the
   * change. Your hooks get `context`; without it, those that load and store get the last editor's. Rejects like `read()`,
   * and with `closed` if the document is erased meanwhile. After `timeout`, the change may still be kept. If `change`
   * throws, what it has changed until then stays.
   */
  edit<Result>(name: string, change: (document: Doc) => Result, context?: object): Promise<Awaited<Result>>;
  /**
   * Closes a document on all nodes, and deletes its content from the store. No save of it begins after this has
   * resolved. For an hour, a page that brings a copy of it is refused. Rejects with `invalid-option`, or with the errors of a log.
   */
  erase(name: string): Promise<void>;
  /**
   * Resolves with what a closed document had before a change in the database replaced it, as an update of Yjs. That is
   * kept for a day; otherwise resolves with undefined. Rejects like `erase()`.
   */
  replaced(name: string): Promise<Uint8Array | undefined>;
}

/**
 * Joins a Hocuspocus 4 to those of the other nodes. Call it once for each node, before any document is opened. If it has
 * the hook `onAuthenticate`, that decides who may open a document. Otherwise `authenticate` and `authorize` do.
 *
 * @throws FlotillaError `invalid-option`, `conflict` if the node has documents already, or `unsupported` if this
 * version of Hocuspocus or Yjs lacks a member that Flotilla uses
 */
export function documents<Context>(
  cluster: ClusterManager,
  hocuspocus: Hocuspocus<Context>,
  options: DocumentsOptions<Context> = {},
): Documents {
  checkOptions<DocumentsOptions<Context>>(options, {
    path: [
      (value) => value === "/" || (typeof value === "string" && PLAIN_PATH.test(value)),
      'a path like "/collab", without a slash at the end',
    ],
    keepMs: [whole(1_000, Number.MAX_SAFE_INTEGER), "whole milliseconds from 1000"],
    documentBytesMax: [whole(1, DOCUMENT_BYTES_LIMIT), `bytes from 1 to ${DOCUMENT_BYTES_LIMIT}`],
    memoryBytesMax: [whole(1, Number.MAX_SAFE_INTEGER), "whole bytes above 0"],
    userBytesPerHour: [whole(1, Number.MAX_SAFE_INTEGER), "whole bytes above 0"],
    hookTimeoutMs: [whole(1, TIMER_MS_MAX), "whole milliseconds above 0"],
    userId: [callable, "a function"],
  });
  const adapter = new HocuspocusAdapter(hocuspocus, cluster.node);
  checkYjs();
  if (served.has(cluster)) {
    const rule = "call documents() once for each node, and tell kinds of documents apart by their names";
    throw new FlotillaError("conflict", `cannot share the documents of a second Hocuspocus: ${rule}`);
  }
  cluster.node.logs.demandStore("share documents");
  served.add(cluster);
  const { path = "/collab", keepMs, documentBytesMax = DOCUMENT_BYTES_DEFAULT } = options;
  const { hookTimeoutMs = HOOK_TIMEOUT_MS_DEFAULT } = options;
  const userIdOf = options.userId as ((context: HookContext) => unknown) | undefined;
  const { userBytesPerHour = Math.max(USER_BYTES_PER_HOUR_DEFAULT, 2 * documentBytesMax) } = options;
  const budget = new Budget(cluster.node, options.memoryBytesMax, userBytesPerHour);
  const stamps = new Stamps(cluster.node.store.secrets(), cluster.node.random);
  const context = {
    cluster,
    hocuspocus: adapter,
    budget,
    stamps,
    keepMs,
    documentBytesMax,
    hookTimeoutMs,
    userIdOf,
  };
  const copies = new Copies(context);
  const gate = new Gate(context, copies);
  adapter.install(gate, copies);
  const upkeep = new Upkeep(context, copies);
  serveOperators(context, copies, gate, upkeep);
  return {
    paths: path === "/" ? [path] : [path, `${path}/*`],
    onlyUpgrades: true,
    messageBytesMax: documentBytesMax + ADDRESS_BYTES_MAX,
    routes: (_cluster, given) => routesOf(context, copies, gate, path, given),
    signedIn: (identity) => identity,
    list: (query) => upkeep.list(query),
    read: (name, hookContext) => upkeep.read(name, hookContext),
    edit: (name, change, hookContext) => upkeep.edit(name, change, hookContext),
    erase: (name) => copies.erase(name),
    replaced: (name) => copies.replaced(name),
  };
}
