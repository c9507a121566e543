/** Encodes one long text, and prints how much memory remains in buffers. See `memory.mixed.test.ts`. */
import process from "node:process";
import { encodeCbor } from "../../src/lib/codec/cbor.ts";

declare function gc(): void;

encodeCbor("x".repeat(20_000_000));
// V8 frees buffers in the background. The second collection waits until that has finished.
gc();
gc();
process.stdout.write(`${Math.round(process.memoryUsage().arrayBuffers / 1e6)} MB\n`);
