/** Writes data of which a part is worth nothing. */
import { rmSync } from "node:fs";
import { open, realpath, rename, stat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import process from "node:process";
import { fileProblem } from "./files.ts";
import { EXIT, Failure } from "./terminal.ts";

export type Write = (chunk: Uint8Array) => Promise<void>;

const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** The file gets its name only after `fill` has succeeded and the disk has all of it. Only its owner may read it. */
export async function writeWhole<Result>(
  path: string,
  fill: (write: Write) => Promise<Result>,
): Promise<Result> {
  const refuse = (exitCode: number) => (thrown: unknown): never => {
    throw new Failure(exitCode, `Cannot write ${path}: ${fileProblem(thrown)}.`);
  };
  const existing = await stat(path).catch(() => undefined);
  if (existing?.isFile() === false || /(^|\/)$/.test(path)) {
    refuse(EXIT.usage)("name a file, or - for the standard output");
  }
  const target = existing === undefined ? path : await realpath(path);
  const partial = join(dirname(target), `.${basename(target)}.${crypto.randomUUID().slice(0, 8)}.partial`);
  const remove = (): void => rmSync(partial, { force: true });
  const interrupt = (): void => (remove(), process.exit(EXIT.failed));
  const file = await open(partial, "wx", 0o600).catch(refuse(EXIT.usage));
  for (const signal of SIGNALS) process.on(signal, interrupt);
  try {
    const result = await fill(async (chunk) => {
      for (let at = 0; at < chunk.length;) {
        at += (await file.write(chunk.subarray(at)).catch(refuse(EXIT.failed))).bytesWritten;
      }
    });
    await file.sync().then(() => file.close()).then(() => rename(partial, target)).catch(refuse(EXIT.failed));
    return result;
  } finally {
    await file.close().catch(() => {});
    remove();
    for (const signal of SIGNALS) process.off(signal, interrupt);
  }
}

/** Writes to the standard output. Unlike with other output, a reader that ends early is a failure. */
export function writeOutput<Result>(fill: (write: Write) => Promise<Result>): Promise<Result> {
  if (process.stdout.isTTY) throw new Failure(EXIT.usage, "Name a file, or redirect the output.");
  process.stdout.removeAllListeners("error").on("error", () => {});
  return fill((chunk) =>
    new Promise<void>((resolve, reject) =>
      process.stdout.write(chunk, (error) => error ? reject(error) : resolve())
    )
      .catch((thrown) =>
        Promise.reject(new Failure(EXIT.failed, `Cannot write the output: ${fileProblem(thrown)}.`))
      )
  );
}
