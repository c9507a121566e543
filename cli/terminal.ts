/** What the commands print. Names and messages come from strangers, so nothing reaches the terminal unescaped. */
import process from "node:process";
import { createInterface } from "node:readline/promises";

export const EXIT = { done: 0, failed: 1, usage: 2, unreachable: 3, unauthorized: 4 } as const;

/** Ends the command with one sentence. */
export class Failure extends Error {
  readonly exitCode: number;

  constructor(exitCode: number, message: string) {
    super(message);
    this.exitCode = exitCode;
  }
}

/** Escapes what a terminal would obey: control characters, and those that reorder text. */
export function plain(text: string, keepsLines = false): string {
  return text.replace(
    /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu,
    (each) =>
      keepsLines && /[\n\t]/.test(each) ? each : `\\u${each.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Resolves when there is room for more. */
export function write(data: string | Uint8Array): Promise<void> {
  return new Promise((resolve) => process.stdout.write(data, () => resolve()));
}

export function say(line: string): Promise<void> {
  return write(`${plain(line)}\n`);
}

/** Prints `value` as one line of JSON if the user has asked for that, and otherwise `lines`. */
export function report(
  { json }: { readonly json?: boolean },
  value: unknown,
  ...lines: string[]
): Promise<void> {
  return json ? say(JSON.stringify(value)) : write(lines.map((line) => `${plain(line)}\n`).join(""));
}

/** Returns the lines of a table. */
export function table(head: readonly string[], rows: readonly (readonly unknown[])[]): string[] {
  const cells = [head, ...rows].map((row) => row.map((cell) => plain(String(cell ?? "-"))));
  const widths = head.map((_, at) => cells.reduce((width, row) => Math.max(width, row[at]?.length ?? 0), 0));
  return cells.map((row) =>
    row.map((cell, at) => at < head.length - 1 ? cell.padEnd(widths[at] ?? 0) : cell).join("  ").trimEnd()
  );
}

/** Rejects unless the user accepts `risk`, with `--yes` or at the terminal. */
export async function confirm(
  { yes }: { readonly yes?: boolean },
  risk: string,
  question: string,
): Promise<void> {
  if (yes) return;
  if (!process.stdin.isTTY) throw new Failure(EXIT.usage, `${risk} Confirm that with --yes.`);
  const lines = createInterface({ input: process.stdin, output: process.stderr });
  const answer = await lines.question(`${plain(risk)}\n${question} [y/N] `).catch(() => "");
  lines.close();
  if (!/^y(es)?$/i.test(answer.trim())) throw new Failure(EXIT.failed, "Nothing was changed.");
}
