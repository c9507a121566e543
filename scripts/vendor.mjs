/**
 * Writes src/lib/vendor/cbor_x.mjs, our copy of the installed cbor-x. Runs on Bun and uses its bundler. The
 * copy spares users the package's optional dependency cbor-extract, which compiles a native addon when it is
 * installed. `--print` prints the copy instead of writing it.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";

/** Our changes to cbor-x, as pairs of old and new code. */
const PATCHES = [
  // cbor-x decodes long strings with `TextDecoder`, which drops a leading byte order mark by default.
  ["new TextDecoder;", 'new TextDecoder("utf-8", { ignoreBOM: true });'],
  // cbor-x's fast path for short strings encodes a lone surrogate as invalid UTF-8.
  ["strLength < 64 ||", "strLength < 64 && value.isWellFormed() ||"],
];

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const packageFolder = join(root, "node_modules/cbor-x");
const { version } = JSON.parse(readFileSync(join(packageFolder, "package.json"), "utf8"));
const licence = readFileSync(join(packageFolder, "LICENSE"), "utf8").trim().split("\n");

const entry = "cbor-x.js";
const built = await globalThis.Bun.build({
  entrypoints: [entry],
  target: "browser",
  plugins: [{
    name: "entry",
    setup(build) {
      build.onResolve({ filter: /^cbor-x\.js$/ }, () => ({ path: entry, namespace: "entry" }));
      build.onLoad({ filter: /.*/, namespace: "entry" }, () => ({
        contents: `export { Encoder } from ${JSON.stringify(join(packageFolder, "dist/index-no-eval.cjs"))};`,
        loader: "js",
      }));
    },
  }],
});
let patched = await built.outputs[0].text();
for (const [old, replacement] of PATCHES) {
  const parts = patched.split(old);
  if (parts.length !== 2) throw new Error(`cannot patch cbor-x ${version}: expected \`${old}\` exactly once`);
  patched = parts.join(replacement);
}
const code = patched.split("\n").filter((line) => !/^\s*\/\//.test(line));
const copy = `// @ts-self-types="./cbor_x.d.mts"
/*
 * cbor-x ${version} (index-no-eval), copied and patched by scripts/vendor.mjs. Do not edit.
 *
${licence.map((line) => ` * ${line}`.trimEnd()).join("\n")}
 */
${code.map((line) => line.trimEnd()).join("\n").trim()}
`;
if (process.argv.includes("--print")) process.stdout.write(copy);
else writeFileSync(join(root, "src/lib/vendor/cbor_x.mjs"), copy);
