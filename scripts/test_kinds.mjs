/** Sorts test files by what they need from the machine. The runner decides by this which files run together. */
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, resolve, sep } from "node:path";
import { root } from "./install.mjs";

/** Starts a process or a broker, or cuts a real socket. */
const DEMANDING = /"node:child_process"|\/tcp_proxy\.ts"/;
/** Waits in real time. */
const REAL_TIME = /\/until\.ts"|"node:(timers\/promises|net|http)"/;

/** Returns the text of `file`, and of all modules in `test/` that it imports, directly or not. */
function sourcesOf(file) {
  const texts = new Map();
  const visit = (path) => {
    if (texts.has(path) || !existsSync(path)) return;
    const text = readFileSync(path, "utf8");
    texts.set(path, text);
    for (const [, specifier] of text.matchAll(/^(?!import type)[^\n]* from "(\.[^"]+)";$/gm)) {
      const imported = resolve(dirname(path), specifier);
      if (imported.startsWith(join(root, "test") + sep)) visit(imported);
    }
  };
  visit(resolve(root, file));
  return [...texts.values()];
}

/**
 * Returns the kind of a test file:
 * - `demanding`: starts processes or brokers, or injects faults in real time. A busy machine looks like one more
 *   fault to such a test.
 * - `real-time`: waits for sockets and timers in its own process.
 * - `virtual-time`: only computes, so its outcome does not depend on the machine's load.
 */
export function kindOf(file) {
  const sources = sourcesOf(file);
  if (sources.some((text) => DEMANDING.test(text))) return "demanding";
  return sources.some((text) => REAL_TIME.test(text)) ? "real-time" : "virtual-time";
}
