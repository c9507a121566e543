/** Reads certificates, and prepares TLS connections. Uses Node's built-in modules. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { connect, isIP, type Socket } from "node:net";
import { FlotillaError, reasonOf } from "../errors.ts";
import { withoutBrackets } from "./loopback.ts";
import type { TlsFiles } from "./tls_files.ts";

/** The idle time before TCP sends a keepalive probe, as in node-redis. Firewalls drop idle connections. */
const KEEPALIVE_MS = 30_000;

/** A certificate, its private key and an optional CA certificate, in PEM format. */
export interface Certificate {
  readonly cert: string;
  readonly key: string;
  readonly ca?: string;
}

/**
 * Reads the certificate and key files. Throws `invalid-option` if they cannot be read, or if the key does not
 * belong to the certificate.
 */
export function readCertificate({ certFile, keyFile, caFile }: TlsFiles): Certificate {
  const files = [certFile, keyFile, ...caFile === undefined ? [] : [caFile]].map((file) =>
    JSON.stringify(file)
  )
    .join(", ");
  let isPair: boolean;
  let certificate: Certificate;
  try {
    const read = (file: string): string => readFileSync(file, "utf8");
    certificate = {
      cert: read(certFile),
      key: read(keyFile),
      ...caFile === undefined ? {} : { ca: read(caFile) },
    };
    isPair = new X509Certificate(certificate.cert).checkPrivateKey(createPrivateKey(certificate.key));
  } catch (cause) {
    throw new FlotillaError("invalid-option", `cannot use TLS with ${files}: ${reasonOf(cause)}`, { cause });
  }
  if (isPair) return certificate;
  throw new FlotillaError(
    "invalid-option",
    `cannot use TLS with ${files}: the key does not belong to the certificate`,
  );
}

/**
 * Returns the options that `tls.connect()` needs in addition to the host and the port. On Deno, this already
 * opens the TCP connection, and rejects if that fails. `signal` closes that connection, even after it has
 * opened. `name` is the name that the server's certificate must have.
 */
export async function prepareTls(
  hostname: string,
  port: number,
  signal: AbortSignal,
  name: string = hostname,
): Promise<{ readonly servername?: string; readonly socket?: Socket }> {
  const host = withoutBrackets(hostname);
  const servername = serverNameOf(withoutBrackets(name));
  return {
    // Node sends no server name by default, but proxies route by it.
    ...servername === undefined ? {} : { servername },
    // Deno (2.9.6) never frees a TLS socket whose TCP connection did not open, and a node keeps dialling dead
    // peers and brokers.
    ..."Deno" in globalThis ? { socket: await connectTcp(host, port, signal) } : {},
  };
}

/** Returns the server name for a TLS handshake. It must not be an IP address or end in a dot (RFC 6066, section 3). */
export function serverNameOf(host: string): string | undefined {
  return isIP(host) === 0 ? host.replace(/\.$/, "") : undefined;
}

function connectTcp(host: string, port: number, signal: AbortSignal): Promise<Socket> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const socket = connect(port, host);
    signal.addEventListener("abort", () => {
      socket.destroy();
      reject(signal.reason);
    }, { once: true });
    socket.on("error", reject).once("connect", () => {
      // `tls.connect()` does not apply such options to a socket that it is given.
      resolve(socket.setNoDelay(true).setKeepAlive(true, KEEPALIVE_MS));
    });
  });
}
