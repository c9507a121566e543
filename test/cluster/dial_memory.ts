/** Dials a `wss:` address where no node listens, and prints how much memory each attempt keeps. Needs `gc()`. */
import process from "node:process";
import { systemClock as clock } from "../../src/lib/clock.ts";
import { dial } from "../../src/lib/dial.ts";
import { freePort } from "../support/free_port.ts";

declare function gc(): void;

const ATTEMPTS = 100;
const url = `wss://127.0.0.1:${await freePort()}/cluster`;

async function heapAfterAttempts(): Promise<number> {
  for (let count = 0; count < ATTEMPTS; count++) {
    await new Promise((failed) => {
      dial(url, { opened: () => ({ message() {}, close() {} }), failed }, { clock, timeoutMs: 5_000 });
    });
  }
  gc();
  return process.memoryUsage().heapUsed;
}

const before = await heapAfterAttempts();
console.log(`${Math.round((await heapAfterAttempts() - before) / ATTEMPTS)} bytes`);
