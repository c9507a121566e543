/** Makes llms.txt, in the format of llmstxt.org, from the first paragraph and the tables of docs/README.md. */
import { posix } from "node:path";
import { filesUnder, textOf } from "../../test/support/source.ts";

const INDEX = "docs/README.md";

/** Returns the file, and adds to `problems` each page of docs/ that the tables lack. */
export function llmsText(problems) {
  const [introduction, ...sections] = textOf(INDEX).split("\n## ");
  const listed = new Set([INDEX]);
  const lists = sections.flatMap((section) => {
    const items = [...section.matchAll(/^\| \[(.+?)\]\((.+?)\) +\| (.+?) +\|$/gm)].map(
      ([, name, link, contents]) => {
        const file = posix.join("docs", link);
        listed.add(file);
        return `- [${name}](${file}): ${contents}`;
      },
    );
    return items.length === 0 ? [] : [`## ${section.split("\n")[0]}\n\n${items.join("\n")}`];
  });
  for (const file of filesUnder(["docs"], [".md"])) {
    if (posix.dirname(file) === "docs" && !listed.has(file)) problems.push(`${INDEX} has no row for ${file}`);
  }
  const summary = introduction.split("\n\n")[1].replace(/\s+/g, " ").trim();
  return `# Flotilla\n\n> ${summary}\n\nBegin with [README.md](README.md), which has a complete chat.\n\n${
    lists.join("\n\n")
  }\n`;
}
