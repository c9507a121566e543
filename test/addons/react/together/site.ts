/** `examples/react_chat` as it would be deployed: a built page and three nodes behind nginx. */
import { randomBytes } from "node:crypto";
import { copyFileSync } from "node:fs";
import { build } from "esbuild";
import { startChild } from "../../../support/child.ts";
import { freePort } from "../../../support/free_port.ts";
import { emptyFolder } from "../../../support/getting.ts";
import { programOf, ROOT } from "../../../support/runtimes.ts";
import { startModelServer } from "./model_server.ts";

export const TOKEN_SECONDS = 5;
const EXAMPLE = `${ROOT}/examples/react_chat`;

/** Builds for development, because React then runs `StrictMode` and reports keys that occur twice. */
async function buildPage(folder) {
  const modules = ["events", "react", "ai/react"];
  await build({
    entryPoints: [`${EXAMPLE}/page/app.tsx`],
    outfile: `${folder}/app.tsx`,
    bundle: true,
    format: "esm",
    alias: Object.fromEntries(
      modules.map((name) => [`flotilla/${name}`, `${ROOT}/src/addons/${name}/mod.ts`]),
    ),
    define: { "process.env.NODE_ENV": '"development"' },
    logLevel: "error",
  });
  for (const name of ["index.html", "style.css"]) {
    copyFileSync(`${EXAMPLE}/page/${name}`, `${folder}/${name}`);
  }
}

/**
 * The nodes keep their data in the Redis at `engine`, on disk, or else in memory. The test passes `startNginx`, because
 * scripts/needs.mjs reads only a test's own imports.
 */
export async function startSite(startNginx, { engine = "", hasDisk = false } = {}) {
  await using stack = new AsyncDisposableStack();
  const folder = stack.use(emptyFolder()), model = stack.use(await startModelServer());
  const port = await freePort(), ports = [await freePort(), await freePort(), await freePort()];
  const url = `http://127.0.0.1:${port}`, secret = () => randomBytes(32).toString("hex");
  const env = {
    PORTS: ports.join(" "),
    PAGE: url,
    SECRET: secret(),
    JWT_SECRET: secret(),
    COOKIE_SECRET: secret(),
    TOKEN_SECONDS: `${TOKEN_SECONDS}`,
    ENGINE: engine,
    MODEL_URL: model.url,
    MODEL: "counting",
  };
  const running = [], all = [], children = stack.use(new AsyncDisposableStack());
  async function start(node) {
    const child = running[node] = children.use(startChild(programOf("bun"), [`${EXAMPLE}/server.ts`], {
      env: {
        ...env,
        PORT: `${ports[node]}`,
        MODEL_KEY: `${node}`,
        DATA_DIR: hasDisk ? `${folder.path}/${node}` : "",
      },
    }));
    all.push([node, child]);
    await child.waitFor(/^ready$/m, 60_000);
  }
  await Promise.all([buildPage(`${folder.path}/page`), ...[0, 1, 2].map(start)]);
  const proxy = stack.use(
    await startNginx(port, {
      http: `types { text/html html; text/css css; text/javascript tsx; }
        upstream nodes { ${ports.map((each) => `server 127.0.0.1:${each} max_fails=0;`).join(" ")} }`,
      server: `root ${folder.path}/page;
        location ~ ^/(sign-in|sign-out|token)$ { proxy_pass http://nodes; }
        location = /ws {
          proxy_pass http://nodes;
          proxy_http_version 1.1;
          proxy_set_header Upgrade $http_upgrade;
          proxy_set_header Connection upgrade;
          proxy_set_header Host $http_host;
          proxy_set_header X-Forwarded-For $remote_addr;
          proxy_read_timeout 90s;
        }`,
    }),
  );
  const owned = stack.move();
  return {
    url,
    model,
    accessLog: proxy.accessLog,
    output: () =>
      all.map(([node, { output }]) => `node ${node}:\n${output.replaceAll("answering\n", "").slice(-1_500)}`)
        .join("\n"),
    /** Resolves when the node is ready again. */
    async restart(node, signal) {
      running[node].signal(signal);
      await running[node].ended(60_000);
      await start(node);
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
