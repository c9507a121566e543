import { readFileSync } from "node:fs";
import { expect, test } from "bun:test";
import { outdatedRuntime } from "../../src/lib/runtime/runtime.ts";

test("the version check and the README agree on the minimum versions of Bun and Deno", () => {
  const readme = readFileSync(new URL("../../README.md", import.meta.url), "utf8");
  const bun = outdatedRuntime({ Bun: { version: "1.4.2" } });
  const deno = outdatedRuntime({ Deno: { version: { deno: "2.5.7" } } });
  expect([bun?.found, deno?.found]).toEqual(["Bun 1.4.2", "Deno 2.5.7"]);
  expect(readme).toContain(`${bun?.needed} or newer`);
  expect(readme).toContain(`${deno?.needed}, or newer`);
  expect(outdatedRuntime()).toBeUndefined();
});

test.each(["1.4.10", "1.10.0", "1.5.0-canary.1", "2.0.0"])("Bun %s is not outdated", (version) => {
  expect(outdatedRuntime({ Bun: { version } })).toBeUndefined();
});
