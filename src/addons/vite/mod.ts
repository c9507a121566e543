/**
 * Runs a node in Vite's development server, also under SvelteKit and Nuxt.
 *
 * @module
 */
import type { ClusterManager } from "../../node/manager.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { attach, type Attachment, type HttpServer } from "../../server/attach.ts";
import { reloading, stopForReload } from "../../server/hot_reload.ts";
import { checkedModule, type NodeModule } from "../../server/run_on.ts";

/** The parts of Vite's development and preview servers that the plugin uses. */
export interface ViteServer {
  readonly httpServer: object | null;
  readonly config: {
    readonly root: string;
    readonly server: { readonly hmr?: unknown; readonly ws?: unknown };
    readonly logger: { warn(message: string): void };
  };
  close(): Promise<void>;
}

/** An entry for Vite's option `plugins`. */
export interface VitePlugin {
  readonly name: string;
  config(config: { readonly server?: { readonly fs?: { readonly deny?: unknown } } }): object;
  configureServer(server: ViteServer): Promise<void>;
  configurePreviewServer(server: ViteServer): Promise<void>;
}

interface Running {
  readonly cluster: ClusterManager;
  readonly attachment: Attachment;
}

/** The default of Vite's `server.fs.deny`. Vite drops it as soon as anybody sets the option. */
const DENIED_BY_VITE = [
  ".env",
  ".env.*",
  "*.{crt,pem,key,p12,pfx,cer,der}",
  ".npmrc",
  ".yarnrc.yml",
  "**/.git/**",
];

/**
 * All that a node writes into `dataDir`. Vite fixes its list before the node is loaded, so the folder's name is not known
 * in time.
 */
const NODE_FILES = ["raft-*.db", "raft-*.db[-.]*", "flotilla.index*", "logs-in-redis"];

const RUNNING: unique symbol = Symbol.for("flotilla.vite");

/** The node of each project, by its root. It is global, because a restart may run this module again. */
const running: Map<string, Running> = (globalThis as { [RUNNING]?: Map<string, Running> })[RUNNING] ??=
  new Map();

/**
 * Returns a plugin that attaches a node to the port of `vite dev` and `vite preview`, and starts it. When Vite restarts,
 * the plugin calls `load` again. A new node then replaces the old one, and the same node keeps running. A build does not call `load`. In production, pass the
 * same module's exports to `runOn()` or `attach()`. Use the plugin once in a project. It keeps Vite from serving
 * the files in `dataDir`, unless that lies in `publicDir`.
 *
 * @example
 * ```ts
 * export default { plugins: [flotilla(() => import("./realtime.js"))] };
 * ```
 * @throws FlotillaError `invalid-option` if `load` is no function. Vite fails to start with that error if `load` gives
 * no node or a wrong option.
 */
export function flotilla(load: () => NodeModule | Promise<NodeModule>): VitePlugin {
  if (typeof load !== "function") {
    const rule = 'pass a function like () => import("./realtime.js")';
    throw new FlotillaError("invalid-option", `cannot load a node from ${shown(load)}: ${rule}`);
  }
  const configure = async (vite: ViteServer): Promise<void> => {
    const server = httpServerOf(vite), { root } = vite.config;
    if (server === undefined) return;
    // Vite configures the new server before it closes the old one.
    const earlier = running.get(root);
    const { cluster, ...options } = checkedModule(await reloading(earlier?.cluster, load));
    if (earlier !== undefined && earlier.cluster !== cluster) await stopForReload(earlier.cluster);
    await earlier?.attachment.close();
    const own: Running = { cluster, attachment: attach(cluster, server, options) };
    running.set(root, own);
    const stop = async (): Promise<void> => {
      if (running.get(root) !== own) return;
      running.delete(root);
      await stopForReload(cluster);
      await own.attachment.close();
    };
    // Nuxt closes Vite for each restart, and keeps its HTTP server.
    const { close } = vite;
    if (vite.httpServer === null) server.on("close", stop);
    else vite.close = () => stop().finally(close);
    if (!cluster.running) await cluster.start();
  };
  return {
    name: "flotilla",
    // Vite appends this list to the application's.
    config: ({ server }) => ({
      server: { fs: { deny: [...server?.fs?.deny ? [] : DENIED_BY_VITE, ...NODE_FILES] } },
    }),
    configureServer: configure,
    configurePreviewServer: configure,
  };
}

/** In middleware mode, as under Nuxt, Vite knows the application's server only as that of hot reloading. */
function httpServerOf({ httpServer, config }: ViteServer): HttpServer | undefined {
  const ofReloading = [config.server.ws, config.server.hmr] as ({ server?: object } | false | undefined)[];
  const server = httpServer ?? ofReloading.map((each) => each ? each.server : undefined).find(Boolean);
  // Tools that serve no pages, such as Vitest, turn hot reloading off.
  if (server === undefined && !ofReloading.includes(false)) {
    config.logger.warn(
      "flotilla: Vite has no HTTP server here, so no node runs: call attach() with your own",
    );
  }
  return server as HttpServer | undefined;
}
