/**
 * Tests two ways to use the library without installing it from npm: importing it from a URL, and cloning the
 * repository on a machine with only one runtime.
 */
import { describe, expect, test } from "bun:test";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { type Ended, runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import {
  ALL_FUNCTIONS,
  emptyFolder,
  freshClone,
  programImporting,
  programImportingAll,
  serveFolder,
  startOnTerminal,
} from "../support/getting.ts";
import { programOf } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

/** Long enough to download npm packages. */
const TEST_TIMEOUT_MS = 60_000;

/** A PATH with the programs of the system, but without node_modules/.bin. */
const SYSTEM_PATH = "/usr/bin:/bin";

/** Polls /healthz until the node answers, and returns the HTTP status. */
async function healthz(port: number, child: { readonly output: string }): Promise<number> {
  const deadline = performance.now() + TEST_TIMEOUT_MS;
  while (performance.now() < deadline) {
    const answer = await fetch(`http://127.0.0.1:${port}/healthz`).catch(() => undefined);
    if (answer !== undefined) return answer.status;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  throw new Error(`/healthz did not answer within ${TEST_TIMEOUT_MS} ms:\n${child.output}`);
}

describe("importing from a URL", () => {
  test("Deno can import every exported module from a URL, without any configuration file", async () => {
    await using repository = freshClone();
    await using web = await serveFolder(repository.path);
    await using importer = emptyFolder();
    const program = programImporting(`http://${web.host}/mod.ts`) + programImportingAll({
      [`http://${web.host}/mod.ts`]: "createCluster",
      [`http://${web.host}/src/client/mod.ts`]: "connect",
      [`http://${web.host}/src/parts.ts`]: "ClusterManager",
      [`http://${web.host}/transports/mod.ts`]: "createTransport",
      [`http://${web.host}/src/testing.ts`]: "MemoryHub",
    });
    const run = (code: string, ...permissions: string[]): Promise<Ended> => {
      const flags = ["run", "--no-prompt", "--allow-net", `--allow-import=${web.host}`, ...permissions];
      return runChild(programOf("deno"), [...flags, importer.write("script.ts", code)], {
        cwd: importer.path,
        env: { PATH: SYSTEM_PATH, DENO_DIR: join(importer.path, "cache") },
        timeoutMs: TEST_TIMEOUT_MS,
      });
    };
    const ran = await run(program);
    expect(ran.output).toContain("routed true hello");
    expect(ran.output).toContain(ALL_FUNCTIONS);
    expect(ran.output).not.toContain("build scripts");
    expect(ran.code).toBe(0);
    const adapter = programImportingAll({
      [`http://${web.host}/src/addons/socket_io/mod.ts`]: "createAdapter",
    });
    // `--allow-env` is needed because Socket.IO reads environment variables.
    expect((await run(adapter, "--allow-env")).output).toMatch(/^function$/m);
  }, TEST_TIMEOUT_MS);
});

describe("a fresh clone", () => {
  test("a fresh clone can start a node on a machine that has only Bun", async () => {
    await using repository = freshClone();
    const port = await freePort();
    await using node = startChild(programOf("bun"), ["run", "examples/node.ts", "--port", String(port)], {
      cwd: repository.path,
      env: { PATH: SYSTEM_PATH, BUN_INSTALL_CACHE_DIR: join(repository.path, ".cache") },
    });
    expect(await healthz(port, node)).toBe(200);
  }, TEST_TIMEOUT_MS);

  test(
    "examples/node.ts fails and suggests `deno run -A` when Deno cannot prompt for missing permissions",
    async () => {
      await using repository = freshClone();
      const ran = await runChild(programOf("deno"), ["run", "--quiet", "examples/node.ts", "--port", "1"], {
        cwd: repository.path,
        env: { PATH: SYSTEM_PATH },
        timeoutMs: TEST_TIMEOUT_MS,
      });
      expect(ran.code).toBe(1);
      expect(ran.output.trim().split("\n")).toHaveLength(1);
      expect(ran.output).toContain("deno run -A examples/node.ts");
    },
    TEST_TIMEOUT_MS,
  );
});

test(
  "on a machine with only Deno, examples/node.ts shows a single permission prompt, for network access",
  async () => {
    await using repository = freshClone();
    const port = await freePort();
    let isDialled = false;
    await using peer = createServer((socket) => {
      isDialled = true;
      socket.destroy();
    });
    await new Promise<void>((resolve) => peer.listen(0, "127.0.0.1", resolve));
    const command = [programOf("deno"), "run", "examples/node.ts", "--port", String(port)];
    const peerUrl = `ws://127.0.0.1:${(peer.address() as AddressInfo).port}`;
    await using node = startOnTerminal([...command, "--nodes", peerUrl], {
      cwd: repository.path,
      env: { PATH: SYSTEM_PATH, DENO_DIR: join(repository.path, ".cache") },
    });
    await until("the node to dial its peer", () => isDialled, TEST_TIMEOUT_MS);
    expect(await healthz(port, node)).toBe(200);
    expect(node.output).toContain("Deno requests net access");
    expect(node.questions).toBe(1);
  },
  TEST_TIMEOUT_MS,
);
