/** Tests that the test runner leaves no processes behind. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { startChild } from "../support/child.ts";
import { emptyFolder } from "../support/getting.ts";
import { programOf, ROOT } from "../support/runtimes.ts";
import { within } from "../support/until.ts";

test("an interrupted runner kills the processes that its tests have started", async () => {
  await using folder = emptyFolder();
  const server = createServer().listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  // This program runs until its connection closes, so it ends by itself if the test fails.
  const program = `require("node:net").connect(${(server.address() as AddressInfo).port}, "127.0.0.1")`;
  const testFile = folder.write(
    "hanging.mixed.test.ts",
    `import { startChild } from ${JSON.stringify(`${ROOT}/test/support/child.ts`)};
     await startChild(process.execPath, ["-e", ${JSON.stringify(program)}]).ended();`,
  );
  const script = folder.write(
    "run.mjs",
    `import { runFiles, stopOnSignals } from ${JSON.stringify(`${ROOT}/scripts/runner.mjs`)};
     stopOnSignals();
     await runFiles([${JSON.stringify(testFile)}], ["node"]);`,
  );
  await using runner = startChild(programOf("node"), [script]);
  const [socket] = await once(server, "connection") as [Socket];
  server.close();
  const closed = once(socket.resume().unref(), "close");
  runner.signal("SIGTERM");
  await within("the program is killed", closed, 10_000);
  expect((await runner.ended()).code).toBe(143);
});
