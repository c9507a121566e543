/**
 * Writes the API reference (docs/api.md and docs/api), docs/options.md, docs/limits.md, docs/metrics.md,
 * docs/openapi.json and llms.txt. Checks the numbers that other pages quote, and the links of the pages in the package.
 * `npm run format` runs this script. `npm run check` runs it with `--check`, which fails for a stale page instead of
 * writing it.
 */
import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { openApiDocument } from "../../src/server/api/openapi/document.ts";
import { exists, filesUnder, textOf } from "../../test/support/source.ts";
import { root } from "../install.mjs";
import { apiPages } from "./api.mjs";
import { withExports } from "./exports.mjs";
import { limitsPage } from "./limits.mjs";
import { llmsText } from "./llms.mjs";
import { metricsPage } from "./metrics.mjs";
import { optionsPage } from "./options.mjs";
import { linksOutOfPackage } from "./packed.mjs";
import { wrongQuotes } from "./quotes.mjs";
import { routesPage } from "./routes.mjs";

const HEADER =
  "<!-- deno-fmt-ignore-file -->\n<!-- `npm run format` writes this page: see scripts/reference. -->\n\n";

/** The README is a first look. What does not fit belongs in docs/. */
const README_BYTES_MAX = 12_000;

const problems = [];
const pages = {
  ...withExports((surface) => ({
    ...apiPages(surface, problems),
    "docs/options.md": optionsPage(surface, problems),
  })),
  "docs/limits.md": limitsPage(),
  "docs/metrics.md": metricsPage(),
  "docs/api/http.md": routesPage(),
  "llms.txt": llmsText(problems),
  "docs/openapi.json": `${JSON.stringify(openApiDocument("http://127.0.0.1:8080"), null, 2)}\n`,
};
for (const [file, page] of Object.entries(pages)) {
  const text = file.endsWith(".md") ? HEADER + page : page;
  if (exists(file) && textOf(file) === text) continue;
  if (process.argv.includes("--check")) problems.push(`${file} is stale: run npm run format`);
  else writeFileSync(join(root, file), text);
}
for (const file of filesUnder(["docs/api"], [".md"])) {
  if (!(file in pages)) problems.push(`${file} describes no entry point: delete it`);
}
if (statSync(join(root, "README.md")).size > README_BYTES_MAX) {
  problems.push(`README.md has more than ${README_BYTES_MAX} bytes: move something to docs/`);
}
problems.push(...wrongQuotes(), ...linksOutOfPackage());
for (const problem of problems) process.stderr.write(`${problem}\n`);
process.exitCode = problems.length === 0 ? 0 : 1;
