/**
 * A Node program that opens hostile connections to nodes. It limits its rate to leave CPU time for the nodes.
 * The environment variable FLOTILLA_ATTACKER contains an `AttackerJob` as JSON.
 */
import { connect, type Socket } from "node:net";
import process from "node:process";

export interface AttackerJob {
  readonly ports: readonly number[];
  /** How many connections to open in total. */
  readonly connections: number;
  readonly perSecond: number;
  /** The longest time for which a connection is kept. */
  readonly holdMs: number;
  /** A valid authentication token for clients. */
  readonly token: string;
  /** The names of the attacks, as in `ATTACKS`. Default: all of them. */
  readonly kinds?: readonly string[];
}

const TICK_MS = 10;
const MESSAGE_BYTES = 1_000_000;
/** How many 64 KiB messages a client requests without reading them. Enough to fill the kernel's buffers. */
const WISHES = 100;
const FLOOD_MS = 250;
/** A batch of one-byte messages. A flooding client sends one batch every `FLOOD_MS`. */
const FLOOD = frame(new Uint8Array(1)).toString("latin1").repeat(250);

/** Returns a client's text frame. Its masking key is 0, so the payload stays unchanged (RFC 6455, 5.2). */
function frame(payload: Uint8Array): Buffer {
  return Buffer.concat([Buffer.from([0x81, 0x80 | payload.length, 0, 0, 0, 0]), payload]);
}

/** Returns the first bytes of a long binary message. */
function headOfLongMessage(): Buffer {
  const head = Buffer.alloc(14);
  head.set([0x82, 0x80 | 127]);
  head.writeUInt32BE(MESSAGE_BYTES, 6);
  return head;
}

function handshake(path: string): string {
  const lines = [
    `GET ${path} HTTP/1.1`,
    "host: 127.0.0.1",
    "connection: Upgrade",
    "upgrade: websocket",
    "sec-websocket-version: 13",
    "sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==",
  ];
  return `${lines.join("\r\n")}\r\n\r\n`;
}

let clients = 0;
/** Connects as a client that the node accepts. Calls `then` when the node has answered. */
function asClient(tcp: Socket, then: () => void): void {
  tcp.write(handshake(`/ws?id=attacker-${process.pid}-${clients++}&token=${job.token}`));
  tcp.once("data", then);
}

const ATTACKS: Readonly<Record<string, (tcp: Socket) => void>> = {
  "sends nothing": () => {},
  "sends half a request": (tcp) => void tcp.write("GET /ws HTTP/1.1\r\nhost: a\r\nx-half: "),
  "sends half a body": (tcp) => {
    tcp.write("POST /api/messages/a HTTP/1.1\r\nhost: a\r\ncontent-length: 1000000\r\n\r\nhalf");
  },
  "writes the path differently": (tcp) => void tcp.write(handshake("/.\\cluster")),
  "pretends to be a node": (tcp) => void tcp.write(handshake("/cluster")),
  "has a wrong token": (tcp) => void tcp.write(handshake("/ws?id=a&token=wrong")),
  "resets the connection during authentication": (tcp) => {
    tcp.write(handshake(`/ws?id=a&token=${job.token}`), () => tcp.resetAndDestroy());
  },
  "does not finish a message": (tcp) => {
    asClient(
      tcp,
      () => void tcp.write(Buffer.concat([headOfLongMessage(), Buffer.alloc(MESSAGE_BYTES - 1)])),
    );
  },
  "sends tiny messages": (tcp) => {
    asClient(tcp, () => {
      const timer = setInterval(() => void (tcp.writableNeedDrain || tcp.write(FLOOD, "latin1")), FLOOD_MS);
      tcp.once("close", () => clearInterval(timer));
    });
  },
  "reads nothing": (tcp) => {
    asClient(tcp, () => {
      tcp.pause();
      const wish = frame(Buffer.from("more"));
      tcp.write(Buffer.concat(Array.from({ length: WISHES }, () => wish)));
    });
  },
};

const job = JSON.parse(process.env["FLOTILLA_ATTACKER"] ?? "") as AttackerJob;
const kinds = job.kinds ?? Object.keys(ATTACKS);
let opened = 0;
let connected = 0;

function attack(): void {
  const kind = kinds[opened % kinds.length] as string;
  // Each port belongs to one node. Run every kind of attack against one node before moving to the next.
  const port = job.ports[Math.floor(opened / kinds.length) % job.ports.length] as number;
  opened++;
  const tcp = connect(port, "127.0.0.1", () => {
    connected++;
    ATTACKS[kind]?.(tcp);
  });
  tcp.on("error", () => {});
  // Discards incoming data. A socket that is not read would not notice when the node closes it.
  tcp.on("data", () => {});
  const isReset = opened % 2 === 0;
  const end = setTimeout(() => isReset ? tcp.resetAndDestroy() : tcp.destroy(), Math.random() * job.holdMs);
  tcp.on("close", () => clearTimeout(end));
}

const from = performance.now();
const timer = setInterval(() => {
  const due = Math.min(job.connections, (performance.now() - from) / 1_000 * job.perSecond);
  while (opened < due) attack();
  if (opened < job.connections) return;
  clearInterval(timer);
  process.once("exit", () => console.log(`opened ${connected} of ${opened} connections`));
}, TICK_MS);
