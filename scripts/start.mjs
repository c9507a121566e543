/**
 * `npm start -- [options]`: runs examples/start.ts with the Node binary in node_modules. Exits with the
 * example's exit code. With an option of `FOLDERS`, runs the example in that folder instead.
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import process from "node:process";
import { install, root, run, runtimes } from "./install.mjs";

/**
 * Signals that arrive within this many ms count as one. A single Ctrl-C can reach this process twice: once
 * from the terminal and once from npm.
 */
const SAME_SIGNAL_MS = 500;
const PARENT_CHECK_MS = 250;

const FOLDERS = new Map([["--chat", "react_chat"], ["--editor", "editor"], ["--game", "game"], [
  "--tickets",
  "tickets",
]]);

await run(() => {
  install();
  const folder = FOLDERS.get(process.argv[2]);
  const example = join(root, "examples", folder ?? "", "start.ts");
  const child = spawn(
    runtimes.node.command,
    ["--disable-warning=ExperimentalWarning", example, ...process.argv.slice(folder ? 3 : 2)],
    { stdio: "inherit" },
  );
  let passedOnAt = -Infinity;
  const passOn = (signal) => {
    // Do not forward Ctrl-C: the terminal has already sent SIGINT to the whole foreground process group,
    // including the child.
    if (signal === "SIGINT" && process.stdin.isTTY) return;
    if (performance.now() - passedOnAt < SAME_SIGNAL_MS) return;
    passedOnAt = performance.now();
    child.kill(signal);
  };
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => passOn(signal));
  // npm passes a signal only to its shell, which may end without passing it on. The script cannot `exec` this
  // program instead, because the shell of Windows lacks that command.
  const shell = process.ppid;
  const watch = setInterval(() => {
    if (process.ppid === shell) return;
    clearInterval(watch);
    if (passedOnAt === -Infinity) passOn("SIGTERM");
  }, PARENT_CHECK_MS).unref();
  return new Promise((resolve, reject) => {
    child.on("error", reject);
    child.on("exit", (code, signal) => resolve(code ?? (signal === "SIGINT" ? 130 : 1)));
  });
});
