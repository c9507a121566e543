import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { createServer } from "node:net";

/**
 * The start of the port range for `freePort()`. The range lies below the kernel's ephemeral ports, and
 * contains no port that browsers block.
 */
const PORT_MIN = 11_000;
const PORT_MAX = 32_767;
const ATTEMPTS_MAX = 100;

/**
 * Finds a free port on loopback, for a server that starts later or restarts. No other test gets the port while this
 * process runs. Otherwise, a node that dials an absent peer could reach a node of another test.
 */
export async function freePort(): Promise<number> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const port = randomInt(PORT_MIN, PORT_MAX + 1);
    if (await claim(port) && await isFree(port)) return port;
  }
  throw new Error(`cannot find a free port from ${PORT_MIN} to ${PORT_MAX}`);
}

/** Uses the UDP port with the same number as a lock, which the kernel releases when this process ends. */
function claim(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket("udp4").once("error", () => socket.close(() => resolve(false)));
    // `unref()` must come before `bind()`. Otherwise, Deno ignores it, and the process never ends.
    socket.unref();
    socket.bind(port, "127.0.0.1", () => resolve(true));
  });
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer().once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
