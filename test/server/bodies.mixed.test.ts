/**
 * Backpressure for request bodies on each runtime. If a handler does not read a body, the server buffers only
 * a limited part of it.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";
import { type Child, startChild } from "../support/child.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { scale } from "../support/scale.ts";
import { until } from "../support/until.ts";
import { FRAMINGS, Uploader } from "./uploader.ts";

const BODY_BYTES = scale(32, 128) * 1024 * 1024;
/**
 * The maximum number of body bytes that the kernel (about 10 MB on Linux) and the runtime buffer together. On
 * a busy machine, Bun reads several megabytes before it pauses the upload.
 */
const UNREAD_BYTES_MAX = 24 * 1024 * 1024;
/** The upload counts as stalled once the kernel has accepted no bytes for this many milliseconds. */
const STANDSTILL_MS = 500;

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
        }, 20_000);
        expect(taken).toBeLessThan(UNREAD_BYTES_MAX);
        expect(uploader.closed).toBe(false);
        await (await fetch(`http://127.0.0.1:${port}/go`, { method: "POST" })).text();
        await sent;
        await until("it is answered", () => uploader.answer.endsWith(`read ${BODY_BYTES}`), 20_000);
        uploader.destroy();
      },
      60_000,
    );
  });
});
