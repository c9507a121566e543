/**
 * Loads the dependencies of a `node:http` server on Node and Deno: @hono/node-server for requests, ws for
 * sockets.
 */
import { orFromNpm } from "./npm_package.ts";

type HonoServerModule = typeof import("@hono/node-server");
type WsModule = typeof import("ws");
export type NodeServerPackages =
  & Pick<HonoServerModule, "getRequestListener">
  & Pick<WsModule, "WebSocketServer">;

interface RuntimeGlobals {
  readonly Deno?: object;
  readonly process?: { env: object };
}

/** Environment variables that stop the ws package from looking for native addons when it loads. */
const WS_VARIABLES = { WS_NO_BUFFER_UTIL: { value: "1" }, WS_NO_UTF_8_VALIDATE: { value: "1" } };

let loading: Promise<NodeServerPackages> | undefined;

export function loadNodeServer(): Promise<NodeServerPackages> {
  return loading ??= load();
}

async function load(): Promise<NodeServerPackages> {
  const { getRequestListener } = await import("@hono/node-server")
    .catch(orFromNpm<HonoServerModule>("@hono/node-server@2.1.8"));
  const { WebSocketServer } = await withWsVariables(() =>
    import("ws").catch(orFromNpm<WsModule>("ws@8.23.0"))
  );
  return { getRequestListener, WebSocketServer };
}

/**
 * Runs `loadWs`. On Deno, overrides `process.env` with `WS_VARIABLES` during the call, because reading the
 * real variables would need a permission.
 */
async function withWsVariables<Loaded>(loadWs: () => Promise<Loaded>): Promise<Loaded> {
  const { process: node, Deno: deno } = globalThis as RuntimeGlobals;
  if (deno === undefined || node === undefined) return await loadWs();
  const { env } = node;
  node.env = Object.create(env, WS_VARIABLES) as object;
  try {
    return await loadWs();
  } finally {
    node.env = env;
  }
}
