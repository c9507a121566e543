/**
 * Runs Socket.IO's own adapter tests on three real nodes. Set SOCKET_IO_TESTS to the folder that contains
 * `cluster-adapter.ts` and `util.ts`: `packages/socket.io-adapter/test` in Socket.IO's repository.
 */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { runChild } from "../../support/child.ts";
import { emptyFolder } from "../../support/getting.ts";
import { programOf, ROOT } from "../../support/runtimes.ts";

const PACKAGES = [
  "expect.js@0.3.1",
  "mocha@11",
  "socket.io-adapter@2.5.8",
  "socket.io-client@4.8.4",
  "socket.io@4.8.4",
  "tsx@4",
];
/** Long enough to download the packages. */
const TIMEOUT_MS = 120_000;

/** Replaces the in-process adapter in Socket.IO's tests with one that uses Flotilla nodes. */
const ADAPTER = `class EventEmitterAdapter {
  constructor(nsp, _eventBus) {
    return (globalThis as any).adapterFor(nsp);
  }
}`;

/** Replaces every match of `pattern`, and asserts that there are exactly `count` matches. */
function replaced(text: string, pattern: RegExp, instead: string, count: number): string {
  expect(text.match(pattern)).toHaveLength(count);
  return text.replace(pattern, instead);
}

test("the adapter passes all tests that Socket.IO has for adapters", async () => {
  const given = process.env["SOCKET_IO_TESTS"];
  if (given === undefined) {
    throw new Error("set SOCKET_IO_TESTS to a copy of packages/socket.io-adapter/test of Socket.IO");
  }
  const textOf = (name: string): string => readFileSync(join(given, name), "utf8");
  await using folder = emptyFolder();
  folder.write("package.json", '{ "type": "commonjs" }');
  folder.write("lib/index.ts", 'export * from "socket.io-adapter";');
  // Six tests expect a call to affect another server in the same turn. That is impossible over a network, so
  // make these tests wait.
  folder.write(
    "test/util.ts",
    replaced(textOf("util.ts"), /process\.nextTick\(resolve\)/g, "setTimeout(resolve, 50)", 1),
  );
  const tests = replaced(textOf("cluster-adapter.ts"), /^class EventEmitterAdapter .*?^}$/gms, ADAPTER, 1);
  const atOnce = /(\(serverSockets\[1\]\.id\)\.sockets(?:Join|Leave)\("room3"\);)/g;
  folder.write("test/cluster-adapter.ts", replaced(tests, atOnce, "$1 await sleep();", 2));
  // A garbage collection can take 30 of the 50 ms that two tests allow, so collect between the tests.
  folder.write("hooks.js", "exports.mochaHooks = { beforeEach: () => gc() };");

  const install = ["install", "--no-audit", "--no-fund", "--prefer-offline", "--no-save", ...PACKAGES];
  const installed = await runChild("npm", install, { cwd: folder.path, timeoutMs: TIMEOUT_MS });
  expect(installed).toMatchObject({ code: 0 });
  const nodes = pathToFileURL(join(ROOT, "test/addons/socket_io/upstream_nodes.ts")).href;
  const mocha = [
    "node_modules/mocha/bin/mocha.js",
    "--require=./hooks.js",
    "--exit",
    "test/cluster-adapter.ts",
  ];
  const flags = ["--expose-gc", "--import", "tsx", "--import", nodes];
  const ran = await runChild(programOf("node"), [...flags, ...mocha], {
    cwd: folder.path,
    timeoutMs: TIMEOUT_MS,
  });
  expect(ran.output).toContain("27 passing");
  expect(ran.output).not.toContain("failing");
  expect(ran.code).toBe(0);
}, 2 * TIMEOUT_MS);
