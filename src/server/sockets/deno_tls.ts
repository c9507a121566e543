import type { Logger } from "../../lib/logger.ts";
import { warnOfMissingPart } from "../../lib/runtime/packages/private_parts.ts";
import { hiddenProperty } from "./hidden_property.ts";

/** The undocumented native handle of a socket of `node:net` or `node:tls`. */
interface Handle {
  /** The underlying TCP handle. Only TLS handles have one. */
  readonly _parent?: Handle;
  readStart(): number;
  readStop(): number;
  /** Passes encrypted bytes to a TLS handle. */
  receive(bytes: Uint8Array): void;
}

interface SocketInternals {
  readonly _handle?: Handle | null;
  readonly encrypted?: boolean;
  /** Counts decrypted bytes. */
  readonly bytesRead?: number;
  destroy?(): void;
}

/**
 * A client is dropped after this many bytes in a row that yield no data. Deno buffers the bytes that it cannot decrypt,
 * such as an oversized handshake or bytes after the end of the TLS stream.
 */
const UNDECRYPTED_BYTES_MAX = 262_144;

const UNGUARDED = "a TLS client can fill the memory; let a proxy terminate TLS";

const patched = new WeakSet<Handle>();

/**
 * Makes a paused TLS socket stop reading from the network. Deno (2.9.5) keeps reading and buffers the data without
 * a limit, so a single client could use up the memory. Also enforces `UNDECRYPTED_BYTES_MAX`.
 * Does nothing for other sockets and runtimes. Idempotent.
 */
export function ensureTlsBackpressure(socket: object | undefined, logger: Logger): void {
  if (!("Deno" in globalThis)) return;
  const internals: SocketInternals = socket ?? {};
  const tls = internals._handle;
  // A closed socket has the handle null.
  if (internals.encrypted !== true || tls === null || (tls !== undefined && patched.has(tls))) return;
  const tcp = tls?._parent;
  const methods = [tls?.readStart, tls?.readStop, tls?.receive, tcp?.readStart, tcp?.readStop];
  if (!tls || !tcp || methods.some((method) => typeof method !== "function")) {
    return warnOfMissingPart(logger, "the handles of Deno's TLS sockets", UNGUARDED);
  }
  patched.add(tls);
  const { readStart, readStop, receive } = tls;
  let undecryptedBytes = 0;
  tls.receive = (bytes) => {
    const { bytesRead } = internals;
    receive.call(tls, bytes);
    undecryptedBytes = internals.bytesRead === bytesRead ? undecryptedBytes + bytes.byteLength : 0;
    if (undecryptedBytes > UNDECRYPTED_BYTES_MAX) internals.destroy?.();
  };
  let isStopped = false;
  tls.readStop = () => {
    isStopped = true;
    tcp.readStop();
    return readStop.call(tls);
  };
  tls.readStart = () => {
    // Resuming TLS emits buffered data synchronously, and a listener may pause the socket again. Resuming TCP
    // afterwards would undo that pause.
    if (isStopped) tcp.readStart();
    isStopped = false;
    return readStart.call(tls);
  };
}

/** Calls `ensureTlsBackpressure()` for a new TCP connection of a TLS server, before the TLS handshake. */
export function guardTlsConnection({ _handle: tcp }: SocketInternals, logger: Logger): void {
  if (!("Deno" in globalThis) || tcp === null) return;
  const owner: SocketInternals = (tcp && hiddenProperty(tcp, "ownerSymbol")) ?? {};
  if (owner.encrypted === true) ensureTlsBackpressure(owner, logger);
  else warnOfMissingPart(logger, "the owner of Deno's TCP handles", UNGUARDED);
}
