/** A developer saves a file while `bun --hot` runs the server. */
import { expect, test } from "bun:test";
import { connect } from "../../mod.ts";
import { startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder } from "../support/getting.ts";
import { programOf, ROOT } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

const NEW_NODE = `createCluster({ nodeId: "a", dev: true, dataDir: "data" })`;

test.each([
  ["creates its node again", NEW_NODE],
  ["keeps its node in globalThis", `globalThis.node ??= ${NEW_NODE}`],
])("after a hot reload, a connected client gets broadcasts if the application %s", async (_, node) => {
  await using folder = emptyFolder();
  const port = await freePort();
  const save = (version) =>
    folder.write(
      "app.mjs",
      `import { createCluster, serve } from "${ROOT}/mod.ts";
const cluster = ${node};
await serve(cluster, { port: ${port}, onMessage: (_id, text) => cluster.broadcast(text) });
if (!cluster.running) await cluster.start();
await cluster.state.set("version", "${version}");
console.log("running ${version}");
`,
    );
  await using app = startChild(programOf("bun"), ["--hot", "--no-clear-screen", save(1)], {
    cwd: folder.path,
  });
  await app.waitFor(/running 1/);
  const url = `ws://127.0.0.1:${port}/ws`, heard = [];
  await using earlier = await connect(url, { reconnectDelayMs: 20 });
  earlier.on("message", (text) => heard.push(text));
  save(2);
  await app.waitFor(/running 2/);
  await using later = await connect(url);
  await until("the clients hear each other", () => {
    earlier.send("from earlier");
    later.send("from later");
    return heard.includes("from earlier") && heard.includes("from later");
  });
  expect(app.output).not.toContain("flotilla:");
}, 60_000);
