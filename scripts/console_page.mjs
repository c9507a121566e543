/** Bundles console/ into src/server/console_page.ts. With `--check`, only fails if that file is out of date. */
import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { build } from "esbuild";
import { root } from "./install.mjs";

const FILE = "src/server/console_page.ts";

async function bundle(entry) {
  const options = {
    bundle: true,
    minify: true,
    write: false,
    format: "esm",
    target: "es2022",
    legalComments: "none",
  };
  const { outputFiles: [{ text }] } = await build({
    ...options,
    entryPoints: [join(root, "console", entry)],
  });
  return { text, hash: `'sha256-${createHash("sha256").update(text).digest("base64")}'` };
}

const [script, style] = await Promise.all(["app.tsx", "style.css"].map(bundle));
const page = '<!doctype html><html lang="en"><meta charset="utf-8"><title>Flotilla</title>' +
  '<meta name="viewport" content="width=device-width, initial-scale=1"><link rel="icon" href="data:,">' +
  `<style>${style.text}</style><body><script type="module">${script.text}</script>`;
const policy =
  `default-src 'none'; script-src ${script.hash}; style-src ${style.hash}; connect-src 'self'; img-src data:; ` +
  "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
const licences = ["preact", "uplot"].map((name) =>
  `${name}\n\n${readFileSync(join(root, "node_modules", name, "LICENSE"), "utf8").trim()}`
);
const source = `// deno-fmt-ignore-file
/*!
 * Made from console/ by scripts/console_page.mjs. Do not edit. The page contains:
 *
${licences.join("\n\n").split(/\r?\n/).map((line) => ` * ${line}`.trimEnd()).join("\n")}
 */
export const POLICY: string = ${JSON.stringify(policy)};
export const PAGE: string = ${JSON.stringify(page)};
`;
if (!process.argv.includes("--check")) writeFileSync(join(root, FILE), source);
else if (readFileSync(join(root, FILE), "utf8") !== source) {
  process.stderr.write(`${FILE} is out of date: run npm run format\n`);
  process.exitCode = 1;
}
