import process from "node:process";

/** Calls `stop` at SIGTERM or SIGINT, and then exits with its result. The same signal again ends the process at once. */
export function exitAtSignal(stop: () => Promise<number>): void {
  for (const signal of ["SIGTERM", "SIGINT"]) process.once(signal, async () => process.exit(await stop()));
}

export function exit(code: number): never {
  process.exit(code);
}
