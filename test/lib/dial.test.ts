/** Connects client sockets of this runtime to a server on the same runtime. */
import { createHash } from "node:crypto";
import { type AddressInfo, connect, createServer } from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";
import { dial, type DialOptions } from "../../src/lib/net/dial.ts";
import type { Socket, SocketEvents } from "../../src/lib/net/socket.ts";
import type { Listener, ServerEnv } from "../../src/server/sockets/contract.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import { AUTHORITY, CERTIFICATE, PRIVATE_KEY } from "../support/certificates.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder } from "../support/getting.ts";
import { until } from "../support/until.ts";

const clock = systemClock;
let listener: Listener;
let lastHeaders = new Headers();
/** For each close event on the server: the path of the request, the close code and the reason. */
const serverCloses: string[] = [];

beforeAll(async () => {
  const fetch = (request: Request, { flotilla }: ServerEnv): Response => {
    lastHeaders = new Headers(request.headers);
    return flotilla.upgrade((socket) => ({
      message(data) {
        if (data === "cut") socket.terminate();
        else if (data === "close") socket.close(4008, "as you wish");
        else if (data === "close twice") {
          socket.close(4001, "first");
          socket.close(4002, "second");
        } else socket.send(data);
      },
      drain() {},
      close: (code, reason) => void serverCloses.push(`${new URL(request.url).pathname} ${code} ${reason}`),
    }), { messageBytesMax: 16_777_216 });
  };
  listener = await listen({ port: 0, fetch });
});
afterAll(() => listener.close());

/**
 * Opens a socket to the server. Returns the socket, a log of its events (`lines`) and the times of its
 * `drain` events.
 */
async function opened(events: Partial<SocketEvents> = {}) {
  const lines: string[] = [];
  const drains: number[] = [];
  let socket: Socket | undefined;
  dial(listener.url.replace("http", "ws"), {
    opened(open) {
      socket = open;
      return {
        message: (data) => void lines.push(typeof data === "string" ? data : `${data.byteLength} bytes`),
        drain: () => void drains.push(clock.now()),
        close: (code, reason) => void lines.push(`close ${code} ${reason}`),
        ...events,
      };
    },
    failed: (reason) => void lines.push(`failed: ${reason}`),
  }, { clock, timeoutMs: 4_000, headers: { authorization: "Bearer token" } });
  await until("the socket to open", () => socket !== undefined);
  return { socket: socket as Socket, lines, drains };
}

/** Dials `url` and returns "opened" or "failed: <reason>". */
async function outcome(url: string, timeoutMs: number, options: Partial<DialOptions> = {}): Promise<string> {
  let result = "";
  dial(url, {
    opened: () => (result = "opened", { message() {}, drain() {}, close() {} }),
    failed: (reason) => result = `failed: ${reason}`,
  }, { clock, timeoutMs, ...options });
  expect(result).toBe("");
  await until("an outcome", () => result !== "");
  return result;
}

describe("dial", () => {
  test("dial() sends the given headers and opens a socket that carries text and bytes in both directions", async () => {
    const { socket, lines } = await opened();
    expect(lastHeaders.get("authorization")).toBe("Bearer token");
    for (const data of ["text", "", new Uint8Array(0), new Uint8Array(1_000_000)]) socket.send(data);
    await until("all echoes", () => lines.length === 4);
    expect(lines).toEqual(["text", "", "0 bytes", "1000000 bytes"]);
    socket.close(1000, "");
    await until("the close", () => lines.at(-1)?.startsWith("close") === true);
  });

  test("a dialled socket reports the server's close code and reason exactly once", async () => {
    const { socket, lines } = await opened();
    socket.send("close twice");
    await until("the close", () => lines.length > 0);
    expect(lines).toEqual(["close 4001 first"]);
    expect(socket.send("more")).toBe(false);
  });

  test("a dialled socket reports close code 1006 when the server terminates the connection", async () => {
    const { socket, lines } = await opened();
    socket.send("cut");
    await until("the close", () => lines.length > 0);
    expect(lines).toEqual(["close 1006 "]);
  });

  test("a dialled socket sends its close code and reason to the server", async () => {
    const { socket, lines } = await opened();
    socket.close(4009, "another path was proven");
    await until(
      "both closes",
      () => serverCloses.includes("/ 4009 another path was proven") && lines.length > 0,
    );
    expect(lines).toEqual(["close 4009 another path was proven"]);
  });

  test("a dialled socket reports close code 1006 after terminate() has returned, not during the call", async () => {
    const { socket, lines } = await opened();
    socket.terminate();
    expect(lines).toEqual([]);
    await until("the close", () => lines.length > 0);
    expect(lines).toEqual(["close 1006 "]);
  });

  test("terminate() closes the TCP connection even if the server does not answer the close frame", async () => {
    // This server accepts the upgrade and then never sends anything.
    let dropped = false;
    const silent = createServer({ allowHalfOpen: true }, (connection) => {
      connection.on("error", () => dropped = true);
      connection.on("end", () => dropped = true);
      connection.on("close", () => dropped = true);
      connection.on("data", (data) => {
        const key = String(data).match(/sec-websocket-key: (\S+)/i)?.[1];
        if (key === undefined) return;
        const accept = createHash("sha1").update(`${key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`).digest(
          "base64",
        );
        connection.write(
          `HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ${accept}\r\n\r\n`,
        );
      });
    });
    await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
    let socket: Socket | undefined;
    dial(`ws://127.0.0.1:${(silent.address() as AddressInfo).port}/`, {
      opened: (open) => (socket = open, { message() {}, close() {} }),
      failed: (reason) => expect(reason).toBe(""),
    }, { clock, timeoutMs: 4_000 });
    await until("the socket to open", () => socket !== undefined);
    socket?.close(4000, "nobody answers this");
    socket?.terminate();
    await until("the connection to be dropped", () => dropped);
    silent.close();
  });

  test("a dialled socket fires drain when buffered bytes have been sent", async () => {
    const { socket, lines, drains } = await opened({ message() {} });
    const chunk = new Uint8Array(1_048_576);
    for (let count = 0; count < 16; count++) socket.send(chunk);
    const buffered = socket.bufferedBytes;
    expect(buffered).toBeGreaterThan(0);
    await until("the drain", () => drains.length > 0 && socket.bufferedBytes === 0);
    socket.close(1000, "");
    await until("the close", () => lines.at(-1)?.startsWith("close") === true);
  });

  test("a dialled socket closes when its message handler throws, and other sockets stay open", async () => {
    const other = await opened();
    const { socket, lines } = await opened({
      message() {
        throw new Error("thrown by the test's message handler");
      },
    });
    socket.send("x");
    await until("the close", () => lines.length > 0);
    expect(lines[0]).toMatch(/^close (1011|4000) a handler failed$/);
    other.socket.send("still here");
    await until("the echo", () => other.lines.includes("still here"));
    other.socket.close(1000, "");
    await until("the close", () => other.lines.length > 1);
  });

  test("a dialled socket closes when its `opened` handler throws", async () => {
    dial(`${listener.url.replace("http", "ws")}/throws`, {
      opened() {
        throw new Error("not now");
      },
      failed() {},
    }, { clock, timeoutMs: 4_000 });
    const own = (): string | undefined => serverCloses.find((line) => line.startsWith("/throws "));
    await until("the server to see the close", () => own() !== undefined);
    expect(own()).toMatch(/^\/throws (1011|4000) a handler failed$/);
  });

  test.each([
    ["127.0.0.2", "localhost", "opened"],
    ["127.0.0.2", "other.test", "failed"],
    ["127.0.0.1", "other.test", "failed"],
  ])(
    "dial() to %s checks the certificate against the name %s in the `host` header: %s",
    async (hostname, name, result) => {
      await using folder = emptyFolder();
      const files = {
        certFile: folder.write("cert.pem", CERTIFICATE),
        keyFile: folder.write("key.pem", PRIVATE_KEY),
      };
      const server = await listen({
        hostname,
        port: 0,
        tls: files,
        fetch: (_request, { flotilla }) =>
          flotilla.upgrade((socket) => (socket.close(1000, ""), { message() {}, close() {} }), {
            messageBytesMax: 1_024,
          }),
      });
      const options = {
        headers: { host: `${name}:${server.port}` },
        tls: { ...files, caFile: folder.write("ca.pem", AUTHORITY) },
      };
      const ended = await outcome(`wss://${hostname}:${server.port}`, 4_000, options).finally(() =>
        server.close()
      );
      expect(ended.split(":")[0]).toBe(result);
    },
  );

  test("dial() fails for a port where no server listens and for an invalid URL", async () => {
    expect(await outcome(`ws://127.0.0.1:${await freePort()}`, 4_000)).toMatch(/^failed: /);
    expect(await outcome("not a url", 4_000)).toMatch(/^failed: /);
  });

  test("dial() fails when the server answers 403 instead of upgrading", async () => {
    const plain = await listen({ port: 0, fetch: () => new Response("no", { status: 403 }) });
    expect(await outcome(plain.url.replace("http", "ws"), 4_000)).toMatch(/^failed: /);
    await plain.close();
  });

  test("dial() fails when the server does not answer within the timeout", async () => {
    const held: { destroy(): void }[] = [];
    const mute = createServer((connection) => {
      connection.on("error", () => {});
      held.push(connection);
    });
    await new Promise<void>((resolve) => mute.listen(0, "127.0.0.1", resolve));
    const { port } = mute.address() as AddressInfo;
    expect(await outcome(`ws://127.0.0.1:${port}`, 100)).toBe("failed: no answer within 100 ms");
    for (const connection of held) connection.destroy();
    mute.close();
  });

  test("dial() leaves no connection open if the WebSocket client refuses a wss: URL", async () => {
    let open = 0;
    const server = createServer((connection) => {
      open++;
      connection.on("error", () => {}).on("close", () => open--).resume().write("hello");
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const { port } = server.address() as AddressInfo;
    expect(await outcome(`wss://127.0.0.1:${port}/#fragment`, 4_000)).toMatch(/^failed: /);
    // The server accepts connections in order, so it has counted any earlier one when it greets this one.
    const later = connect(port, "127.0.0.1");
    await new Promise((resolve) => later.once("data", resolve));
    later.destroy();
    await until("all connections to close", () => open === 0);
    server.close();
  });

  test("a dialled socket calls no handler after cancel()", async () => {
    const lines: string[] = [];
    const attempt = dial(listener.url.replace("http", "ws"), {
      opened: () => (lines.push("opened"), { message() {}, drain() {}, close() {} }),
      failed: (reason) => void lines.push(reason),
    }, { clock, timeoutMs: 50 });
    attempt.cancel();
    attempt.cancel();
    const { socket } = await opened();
    socket.close(1000, "");
    await outcome("ws://127.0.0.1:1", 4_000);
    expect(lines).toEqual([]);
  });
});
