/** `npm run chat -- [PORT]`: serves the page with Vite, in front of three nodes. */
import process from "node:process";
import { fileURLToPath } from "node:url";
import { createServer } from "vite";
import { createNodes } from "../platform.ts";

const pathOf = (name: string): string => fileURLToPath(new URL(name, import.meta.url));
let answering: number | undefined;
const nodes = await createNodes(pathOf("server.ts"), (line, port) => {
  if (line === "answering" || answering === undefined) answering = port;
});
const target = `http://127.0.0.1:${nodes.port}`;
process.on("exit", nodes.stop);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit());

const vite = await createServer({
  root: pathOf("page"),
  logLevel: "silent",
  // In your own project, `flotilla` is an npm package and needs no alias.
  resolve: { alias: [{ find: /^flotilla\/(.+)$/, replacement: pathOf("../../src/addons/$1/mod.ts") }] },
  server: {
    host: "127.0.0.1",
    port: Number(process.argv[2] ?? 5173),
    proxy: { "/sign-": target, "/token": target, "/ws": { target, ws: true } },
  },
});
const { origin } = new URL((await vite.listen()).resolvedUrls?.local[0] ?? "");
await nodes.start(origin);
console.log(`Open ${origin}, and again in a private window.`);
console.log(nodes.consoleHint("/flotilla/console"));
console.log("Press D to deploy, K to kill a node, or Q to quit.");

let work = Promise.resolve();
const run = (begun: string, action: () => Promise<void>): void => {
  work = work.then(() => console.log(begun)).then(action).then(
    () => console.log("Three nodes are running."),
    console.error,
  );
};
const kill = (port = answering as number): Promise<void> => nodes.kill(port).then(() => nodes.revive(port));
if (process.stdin.isTTY) process.stdin.setRawMode(true);
process.stdin.on("data", (keys) => {
  const key = String(keys).trim().toLowerCase();
  if (key === "d") run("Restarting one node after the other …", nodes.deploy);
  if (key === "k") run("Killing the node that answered last …", kill);
  if (key === "q" || key === "\x03") process.exit();
});
