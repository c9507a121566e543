/** Tests lookups and dials in a Deno process that has only some permissions. */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "bun:test";
import { CERTIFICATE, PRIVATE_KEY } from "../support/certificates.ts";
import { runChild } from "../support/child.ts";
import { emptyFolder } from "../support/getting.ts";
import { programOf, ROOT } from "../support/runtimes.ts";

/** Runs `code`, which may import from `src/`. Returns its output. */
async function run(permissions: readonly string[], code: string): Promise<string> {
  await using folder = emptyFolder();
  folder.write("cert.pem", CERTIFICATE);
  folder.write("key.pem", PRIVATE_KEY);
  const src = pathToFileURL(join(ROOT, "src")).href;
  const script = folder.write("main.ts", code.replaceAll('"src/', `"${src}/`));
  const args = ["run", "--no-prompt", "--no-config", "--allow-read", ...permissions, script];
  return (await runChild(programOf("deno"), args, { cwd: folder.path, timeoutMs: 30_000 })).output;
}

test.each([
  ["localhost:1", "[]"],
  ["localhost", "[]"],
  ["localhost,127.0.0.1", '["127.0.0.1"]'],
])(
  "with --allow-net=%s, addressesOf() needs no further permission and returns %s",
  async (hosts, expected) => {
    const code = `import { addressesOf } from "src/lib/net/dns.ts";
    console.log(JSON.stringify(await addressesOf("localhost", new AbortController().signal)));`;
    expect((await run([`--allow-net=${hosts}`], code)).trim()).toBe(expected);
  },
  30_000,
);

test.each([
  ["a certificate", 'tls: { certFile: "cert.pem", keyFile: "key.pem" }'],
  ["a name for an IP address", 'headers: { host: "localhost:1" }'],
])(
  "if dial() gets %s but cannot load the ws package, it names the missing permission",
  async (_, options) => {
    const code = `import { systemClock as clock } from "src/lib/clock.ts";
    import { dial } from "src/lib/net/dial.ts";
    dial("wss://127.0.0.1:1", { failed: console.log }, { clock, timeoutMs: 20_000, ${options} });`;
    expect(await run(["--allow-net"], code)).toContain("--allow-env=WS_NO_BUFFER_UTIL");
  },
  30_000,
);
