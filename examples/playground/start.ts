/** What `editor`, `game` and `tickets` share: a page that Vite serves, in front of three nodes that can be killed. */
import { basename } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { type Connect, createServer } from "vite";
import { createNodes } from "../platform.ts";

/**
 * `example` is the URL of a file beside `server.ts` and `page/`. Sockets and requests at `nodesPath`, which may be a
 * pattern, go to the nodes. They serve the console at `consolePath`.
 */
export async function startPlayground(
  example: string,
  nodesPath: string,
  consolePath: string = "/console",
): Promise<void> {
  const pathOf = (file: string): string => fileURLToPath(new URL(file, example));
  const name = basename(pathOf("."));
  const nodes = await createNodes(pathOf("server.ts"));
  process.on("exit", nodes.stop);
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit());

  /** Kills the node with this number, from 1 to 3, or starts it if it is down. */
  function toggle(number: number): void {
    const [port, state] = [...nodes.states()][number - 1] ?? [];
    if (port === undefined) return;
    console.log(`${state === "down" ? "Starting" : "Killing"} node ${number} …`);
    const done = state === "down" ? nodes.revive(port) : nodes.kill(port);
    done.catch(() => console.log(`Node ${number} has ended before it was ready.`));
  }

  /** For the page's buttons. Pages of other sites may send a POST without asking first, but no PATCH. */
  const control: Connect.SimpleHandleFunction = ({ method, url = "" }, response) => {
    if (method === "PATCH") toggle(Number(url.slice(1)));
    response.setHeader("content-type", "application/json").end(JSON.stringify([...nodes.states()]));
  };

  const vite = await createServer({
    root: pathOf("page"),
    cacheDir: pathOf(`../../node_modules/.vite/${name}`),
    logLevel: "silent",
    // In your own project, `flotilla` is an npm package and needs no alias.
    resolve: {
      alias: {
        "flotilla/client": pathOf("../../src/client/mod.ts"),
        "flotilla/query": pathOf("../../src/addons/query/mod.ts"),
        "flotilla/react": pathOf("../../src/addons/react/mod.ts"),
        "flotilla/stores": pathOf("../../src/addons/stores/mod.ts"),
      },
    },
    plugins: [{
      name: "nodes",
      configureServer: ({ middlewares }) => void middlewares.use("/platform", control),
    }],
    server: {
      host: "127.0.0.1",
      port: Number(process.argv[2] ?? 5173),
      proxy: { [nodesPath]: { target: `http://127.0.0.1:${nodes.port}`, ws: true } },
    },
  });
  const { origin } = new URL((await vite.listen()).resolvedUrls?.local[0] ?? "");
  await nodes.start(origin);
  console.log(`Open ${origin}, and again in a second window.`);
  console.log(nodes.consoleHint(consolePath));
  console.log("Press 1, 2 or 3 to kill or start a node, or Q to quit.");

  if (process.stdin.isTTY) process.stdin.setRawMode(true);
  process.stdin.on("data", (keys) => {
    const key = String(keys).trim().toLowerCase();
    if (key === "q" || key === "\x03") process.exit();
    toggle(Number(key));
  });
}
