/**
 * Backpressure for request bodies on each runtime. If a handler does not read a body, the server buffers only
 * a limited part of it.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { systemClock } from "../../src/lib/clock.ts";
import { type Child, startChild } from "../support/child.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { scale } from "../support/scale.ts";
import { until } from "../support/until.ts";
import { FRAMINGS, Uploader } from "./uploader.ts";

const BODY_BYTES = scale(32, 128) * 1024 * 1024;
/** How many bytes of an unread body the server's process may buffer. Bun buffers about 1.5 MB. */
const UNREAD_BYTES_MAX = 4 * 1024 * 1024;
/** The upload counts as stalled once the kernel has accepted no bytes for this many milliseconds. */
const STANDSTILL_MS = 500;

/**
 * Counts the bytes that the kernel buffers at both ends of the connections to `port`. Linux grows these buffers to as
 * much as 36 MiB, depending on timing.
 */
function bytesInKernel(port: number): number {
  const address = `0100007F:${port.toString(16).toUpperCase().padStart(4, "0")}`;
  let bytes = 0;
  for (const line of readFileSync("/proc/net/tcp", "utf8").split("\n")) {
    const [, local, remote, , queues = ""] = line.trim().split(/\s+/);
    if (local !== address && remote !== address) continue;
    for (const queue of queues.split(":")) bytes += parseInt(queue, 16);
  }
  return bytes;
}

describe.each(RUNTIMES)("on %s", (runtime) => {
  let child: Child;
  let port: number;
  beforeAll(async () => {
    child = startChild(...commandFor(runtime, "test/server/body_child.ts"), { cwd: ROOT });
    const [, printed] = await child.waitFor(/^listening on (\d+)$/m);
    port = Number(printed);
  }, 30_000);
  afterAll(() => child.kill());

  describe.each(FRAMINGS)("a request body with %s", (framing) => {
    test.each([["has stopped", "/stop"], ["has not begun", "/wait"]])(
      "the upload of a request body pauses while its reader %s, and the body arrives complete when the reader continues",
      async (_state, path) => {
        const uploader = await Uploader.connect(port, path, framing, BODY_BYTES);
        const sent = uploader.sendAll();
        let taken = -1;
        let since = systemClock.now();
        await until("the uploader stands still", () => {
          if (uploader.takenBytes !== taken) since = systemClock.now();
          taken = uploader.takenBytes;
          return taken > 0 && systemClock.now() - since > STANDSTILL_MS;
        });
        expect(taken - bytesInKernel(port)).toBeLessThan(UNREAD_BYTES_MAX);
        expect(uploader.closed).toBe(false);
        await (await fetch(`http://127.0.0.1:${port}/go`, { method: "POST" })).text();
        await sent;
        await until("it is answered", () => uploader.answer.endsWith(`read ${BODY_BYTES}`));
        uploader.destroy();
      },
      60_000,
    );
  });
});
