import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { ROOT } from "../../support/runtimes.ts";
import { userSnippets } from "../../support/snippets.ts";

const PAGES = ["examples/recipes/trpc.md", "examples/recipes/graphql.md"];

/** Imports the program of these pages that exports the function `name`, and returns that. */
export async function recipe(name) {
  const { code } = userSnippets().find((each) =>
    PAGES.includes(each.file) && each.code.includes(`export function ${name}(`)
  );
  const file = `${ROOT}/.cache/recipe-${crypto.randomUUID()}.ts`;
  mkdirSync(`${ROOT}/.cache`, { recursive: true });
  writeFileSync(file, code.replace('"flotilla"', '"../mod.ts"'));
  return (await import(file).finally(() => rmSync(file)))[name];
}
