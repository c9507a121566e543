/** Answers a burst of 100 requests with 1 MB each, and prints how many replies stay cached. Needs `gc()`. */
import { setTimeout as sleep } from "node:timers/promises";
import { type RequestFrame, TOPIC } from "../../src/protocol/sdk/frames.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";
import { Replies } from "../../src/node/replies.ts";

declare function gc(): void;

/** Exported so that `gc()` cannot free the whole cache. */
export const cache: Replies = new Replies(systemClock);
const sender = new Uint8Array(12);
const replies = await Promise.all(Array.from({ length: 100 }, async (_, number) => {
  const request: RequestFrame = {
    kind: "request",
    number,
    ageMs: 0,
    sender,
    topic: TOPIC.application,
    data: "",
  };
  return new WeakRef(
    await cache.to(
      request,
      0,
      SDK.requests,
      () => Promise.resolve({ kind: "data", data: new Uint8Array(1_000_000) }),
    ),
  );
}));
// A WeakRef keeps its target alive until the current turn of the event loop ends.
await sleep(0);
gc();
console.log(`${replies.filter((reply) => reply.deref() !== undefined).length} replies`);
