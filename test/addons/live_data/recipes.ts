import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { ROOT } from "../../support/runtimes.ts";
import { userSnippets } from "../../support/snippets.ts";

/** Imports the program of docs/live-data.md that exports the function `name`, and returns that. */
export async function recipe(name) {
  const { code } = userSnippets().find((each) =>
    each.file === "docs/live-data.md" && each.code.includes(`export function ${name}(`)
  );
  const file = `${ROOT}/.cache/recipe-${crypto.randomUUID()}.ts`;
  mkdirSync(`${ROOT}/.cache`, { recursive: true });
  writeFileSync(file, code.replace('"flotilla"', '"../mod.ts"'));
  return (await import(file).finally(() => rmSync(file)))[name];
}
