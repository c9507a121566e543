/** Keeps the manual short enough to read. Pages that `npm run format` writes are references, and no written text. */
import { expect, test } from "bun:test";
import { userSnippets } from "../support/snippets.ts";
import { filesUnder, textOf } from "../support/source.ts";

const PAGES_MAX = 31;
const WRITTEN_BYTES_MAX = 260_000;

const PAGES = filesUnder(["docs"], [".md"]).filter((file) => !file.startsWith("docs/api/"));

test("the manual has at most 31 pages, besides the API reference", () => {
  expect(PAGES.length).toBeLessThanOrEqual(PAGES_MAX);
});

test("the manual has at most 260 kB of written text", () => {
  const written = PAGES.map(textOf).filter((text) => !text.includes("`npm run format` writes this page"));
  expect(new Blob(written).size).toBeLessThanOrEqual(WRITTEN_BYTES_MAX);
});

test("each example that shuts down at SIGTERM also does so at SIGINT, which PM2 sends", () => {
  const deaf = userSnippets().filter(({ code }) => code.includes('"SIGTERM"') && !code.includes('"SIGINT"'));
  expect(deaf.map(({ file, line }) => `${file}:${line}`)).toEqual([]);
});
