/**
 * Runs on Deno as a child process of test/server/node.mixed.test.ts: a listener without clients. The
 * listener's clock runs 50 times as fast as real time.
 */
import { sleep } from "../../src/lib/clock.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import { fasterClock } from "./adapter_fixture.ts";

const clock = fasterClock(50);
let logged = 0;
const logger = { ...silentLogger, error: () => void logged++ };
const listener = await listen({ hostname: "0.0.0.0", port: 0, fetch: () => new Response(), clock, logger });
// The listener must not try to connect to its own port, because this process lacks the permission. If it did
// try, it would log an error 5 s after it started, so wait longer than that.
await sleep(clock, 10_000);
await listener.close();
console.log(`${logged} logged`);
