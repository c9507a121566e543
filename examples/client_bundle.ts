/** The client SDK for the web pages of the examples. */
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";

/**
 * Bundles the SDK for browsers and returns the code. An application would serve the prebuilt
 * `node_modules/flotilla/dist/client.js`, but in a clone of this repository, that file may be outdated.
 */
export function clientBundle(): string {
  const [bun, script] = ["../node_modules/.bin/bun", "../scripts/client_bundle.mjs"].map((path) =>
    fileURLToPath(new URL(path, import.meta.url))
  ) as [string, string];
  try {
    return execFileSync(bun, [script], { encoding: "utf8" });
  } catch (cause) {
    throw new Error("cannot bundle the SDK for the page: run npm install first", { cause });
  }
}
