/**
 * Bundles the SDK client into one module for browsers. Runs on Bun and uses its bundler. Writes the module to
 * the path given as the argument, or to standard output if there is no argument.
 */
import { dirname, join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";

const root = dirname(dirname(fileURLToPath(import.meta.url)));

const built = await globalThis.Bun.build({
  entrypoints: [join(root, "src/client/mod.ts")],
  target: "browser",
  minify: true,
});
await globalThis.Bun.write(process.argv[2] ?? globalThis.Bun.stdout, built.outputs[0]);
