/** Turns a `BrokerTls` into options for `tls.connect()`. Uses Node's built-in modules. */
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { connect } from "node:tls";
import type { BrokerTls } from "./broker_tls.ts";
import { FlotillaError, reasonOf } from "../errors.ts";
import { type Certificate, prepareTls, readCertificate } from "./tls_node.ts";

/** A server that refuses a client's certificate says so one round trip after the handshake. */
const ALERT_MS = 1_000;

type ConnectOptions =
  & Partial<Certificate>
  & Awaited<ReturnType<typeof prepareTls>>
  & { readonly rejectUnauthorized?: boolean };

/** Reads the files that `tls` names. Throws like `readCertificate()`. */
export function readBrokerTls({ caFile, certFile, keyFile }: BrokerTls): Partial<Certificate> {
  const own = certFile === undefined || keyFile === undefined ? {} : readCertificate({ certFile, keyFile });
  if (caFile === undefined) return own;
  try {
    const ca = readFileSync(caFile, "utf8");
    // `tls.connect()` would silently ignore a file that is no certificate.
    new X509Certificate(ca);
    return { ...own, ca };
  } catch (cause) {
    const message = `cannot use TLS with ${JSON.stringify(caFile)}: ${reasonOf(cause)}`;
    throw new FlotillaError("invalid-option", message, { cause });
  }
}

/** Like `prepareTls()`, for a broker. The result also has the certificates and the checks that `tls` asks for. */
export async function prepareBrokerTls(
  host: string,
  port: number,
  tls: BrokerTls,
  signal: AbortSignal,
): Promise<ConnectOptions> {
  const { serverName, rejectUnauthorized } = tls;
  return {
    ...readBrokerTls(tls),
    ...rejectUnauthorized === undefined ? {} : { rejectUnauthorized },
    ...await prepareTls(host, port, signal, serverName),
  };
}

/**
 * Connects without sending anything, and resolves with the server's TLS alert, if one comes. With TLS 1.3, a server
 * refuses a client's certificate only after the handshake, and a client that has begun to write often sees just a reset.
 * `signal` must abort afterwards.
 */
export async function alertOf(
  host: string,
  port: number,
  tls: BrokerTls,
  signal: AbortSignal,
): Promise<string | undefined> {
  const options = { host, port, signal, ...await prepareBrokerTls(host, port, tls, signal) };
  const socket = connect(options);
  const { promise, resolve } = Promise.withResolvers<string | undefined>();
  socket.on("error", (error) => resolve(/alert/i.test(reasonOf(error)) ? reasonOf(error) : undefined));
  socket.on("close", () => resolve(undefined)).setTimeout(ALERT_MS, () => socket.destroy()).resume();
  return await promise;
}
