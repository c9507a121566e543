import { describe, expect, test } from "bun:test";
import { codeOf } from "../../support/code_of.ts";
import { append, upkeepCases } from "./upkeep_cases.ts";
import { startVirtual } from "./virtual_site.ts";

describe("with the store embedded", () => {
  upkeepCases(startVirtual);
});

test("an edit that the store does not take rejects with timeout, and one of an erased document with closed", async () => {
  await using site = await startVirtual(1, { hookTimeoutMs: 300 });
  const [a] = site.nodes;
  site.holdAppends(a, ({ replacesSettings, mediaType }) => replacesSettings && mediaType !== undefined);
  expect(await codeOf(a.all.edit("plan", append("x")))).toBe("timeout");
  expect(await codeOf(a.all.edit("other", () => a.all.erase("other")))).toBe("closed");
});
