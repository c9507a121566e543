/** Reads certificates, and opens TCP connections for TLS. Uses Node's built-in modules. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { FlotillaError, reasonOf } from "./errors.ts";
import { withoutBrackets } from "./loopback.ts";
import type { TlsFiles } from "./tls_files.ts";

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

/** Opens the TCP connection for a `wss:` URL. Rejects if that fails, or if `signal` fires first. */
export function connectTcp({ hostname, port }: URL, signal?: AbortSignal): Promise<Socket> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const socket = connect(Number(port || 443), withoutBrackets(hostname));
    const abort = (): void => void socket.destroy(signal?.reason);
    signal?.addEventListener("abort", abort, { once: true });
    socket.on("error", reject).once("connect", () => {
      signal?.removeEventListener("abort", abort);
      resolve(socket);
    });
  });
}
