import { expect, test } from "bun:test";
import { runChild } from "../support/child.ts";
import { emptyFolder } from "../support/getting.ts";
import { programOf, ROOT } from "../support/runtimes.ts";

test("on Deno, the application can list and set environment variables while the server loads", async () => {
  await using folder = emptyFolder();
  const program = `import process from "node:process";
import { listen } from "${ROOT}/mod.ts";
let listener, turn = 0, misses = 0;
listen({ port: 0, fetch: () => new Response() }).then((opened) => listener = opened);
while (listener === undefined) {
  await new Promise((resolve) => setImmediate(resolve));
  process.env.TURN = String(++turn);
  if ({ ...process.env }.MARKER !== "set" || Deno.env.get("TURN") !== String(turn)) misses++;
}
console.log("misses:", misses);
await listener.close();
`;
  const args = ["run", "-A", "--quiet", "--config", `${ROOT}/deno.json`, folder.write("app.mjs", program)];
  const { output } = await runChild(programOf("deno"), args, { env: { MARKER: "set" } });
  expect(output.trim()).toBe("misses: 0");
}, 60_000);
