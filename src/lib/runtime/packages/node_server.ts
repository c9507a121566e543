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
const WS_VARIABLES: readonly PropertyKey[] = ["WS_NO_BUFFER_UTIL", "WS_NO_UTF_8_VALIDATE"];

let loading: Promise<NodeServerPackages> | undefined;

export function loadNodeServer(): Promise<NodeServerPackages> {
  return loading ??= load();
}

async function load(): Promise<NodeServerPackages> {
  const { getRequestListener } = await import("@hono/node-server")
    .catch(orFromNpm<HonoServerModule>("@hono/node-server@^2.1.8"));
  const { WebSocketServer } = await withWsVariables(() =>
    import("ws").catch(orFromNpm<WsModule>("ws@^8.23.2"))
  );
  return { getRequestListener, WebSocketServer };
}

/**
 * Runs `loadWs`. On Deno, `WS_VARIABLES` appear to be set during the call, because reading the real variables
 * would need a permission. The application can use all other variables as usual in that time.
 */
async function withWsVariables<Loaded>(loadWs: () => Promise<Loaded>): Promise<Loaded> {
  const { process: node, Deno: deno } = globalThis as RuntimeGlobals;
  if (deno === undefined || node === undefined) return await loadWs();
  const { env } = node;
  // With `env` as the target, the engine would look at the real variable after each `get`.
  node.env = new Proxy({}, {
    get: (_, name) => WS_VARIABLES.includes(name) ? "1" : Reflect.get(env, name),
    set: (_, name, value) => Reflect.set(env, name, value),
    has: (_, name) => Reflect.has(env, name),
    deleteProperty: (_, name) => Reflect.deleteProperty(env, name),
    ownKeys: () => Reflect.ownKeys(env),
    getOwnPropertyDescriptor: (_, name) => Reflect.getOwnPropertyDescriptor(env, name),
  });
  try {
    return await loadWs();
  } finally {
    node.env = env;
  }
}
