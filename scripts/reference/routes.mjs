/** Makes docs/api/http.md from the table of the HTTP API's routes. */
import { OPERATIONS } from "../../src/server/api/openapi/operations.ts";
import { table } from "./code.mjs";

export function routesPage() {
  const sections = Object.entries(OPERATIONS).map(([heading, operations]) => {
    const rows = Object.entries(operations).map(([line, { summary, right, query = {} }]) => [
      `\`${line.replace(" /", " /api/")}\``,
      summary,
      right === "any" ? "any" : `\`${right}\``,
      Object.keys(query).map((name) => `\`${name.replace("?", "")}\``).join(", "),
    ]);
    return `## ${heading}\n\n${table(["request", "purpose", "right", "query"], rows)}`;
  });
  return `# Routes of the HTTP API

[HTTP API](../http-api.md) is the guide, and [openapi.json](../openapi.json) has each body and answer. Each row
names the weakest [right](../http-api.md#rights) that suffices. \`GET /healthz\` and \`GET /readyz\` need no token.

${sections.join("\n\n")}
`;
}
