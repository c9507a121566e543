import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

declare function gc(): void;

/** Collects garbage, and returns the total size of the remaining ArrayBuffers. Needs `gc()`. */
export async function bufferBytes(): Promise<number> {
  for (let round = 0; round < 3; round++) {
    gc();
    await sleep(0);
  }
  return process.memoryUsage().arrayBuffers;
}
