/** The options for TLS to Redis and RabbitMQ. */
import { type Check, checkOptions, oneOf, type OptionRules, text } from "../option_rules.ts";
import { FlotillaError, reasonOf } from "../errors.ts";

/**
 * How a node verifies a broker over TLS, and identifies itself. The files are in PEM format. They are read for each
 * new connection, so a renewed certificate is used without a restart.
 */
export interface BrokerTls {
  /** The CA that issued the broker's certificate, or a self-signed certificate. Default: the runtime's CAs. */
  readonly caFile?: string | undefined;
  /** This node's certificate, for a broker that demands one. Needs `keyFile`. Default none. */
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
  /** The host name that the broker's certificate must have. Default: the host to which the node connects. */
  readonly serverName?: string | undefined;
  /**
   * With false, the node accepts any certificate. Whoever intercepts the connection then learns the broker's
   * password. Default true.
   */
  readonly rejectUnauthorized?: boolean | undefined;
}

const RULES: OptionRules<BrokerTls> = {
  caFile: [text, "a path"],
  certFile: [text, "a path"],
  keyFile: [text, "a path"],
  serverName: [text, "a host name"],
  rejectUnauthorized: [oneOf(true, false), "true or false"],
};

/** The rule for a table of options. `checkBrokerTls()` checks the fields, because it can name the wrong one. */
export const BROKER_TLS_RULE: readonly [Check, string] = [
  (value) => typeof value === "object" && value !== null,
  `an object with any of ${Object.keys(RULES).join(", ")}`,
];

/** Throws `invalid-option` unless `tls`, the value of `option`, is valid or undefined. Reads no file. */
export function checkBrokerTls(tls: BrokerTls | undefined, option: string): void {
  if (tls === undefined) return;
  const invalid = (why: string): FlotillaError => new FlotillaError("invalid-option", `${option}: ${why}`);
  try {
    checkOptions<BrokerTls>(tls, RULES, ["keyFile"]);
  } catch (thrown) {
    throw invalid(reasonOf(thrown));
  }
  const { caFile, certFile, keyFile } = tls;
  if ((certFile === undefined) !== (keyFile === undefined)) {
    throw invalid("certFile and keyFile must be given together");
  }
  if ([caFile, certFile, keyFile].some((file) => file?.includes("-----BEGIN"))) {
    throw invalid("caFile, certFile and keyFile must be the paths of files, not their content");
  }
}

/** If `reason` says that a TLS handshake was refused, returns what to do about it. `option` names the `BrokerTls`. */
export function tlsRemedy(reason: string, option: string): string | undefined {
  if (/wrong.version.number|packet.length.too.long|corrupt message/i.test(reason)) {
    return "this port does not use TLS, so check the scheme and the port of the URL";
  }
  if (/alert/i.test(reason) && /certificate|unknown.?ca|handshake.?failure/i.test(reason)) {
    return `set certFile and keyFile of the option ${option} to a certificate that the broker trusts`;
  }
  if (!/certificate|altname|cert's/i.test(reason)) return undefined;
  return `set caFile or serverName of the option ${option}, or its rejectUnauthorized to false`;
}

/** Like `tlsRemedy()`, for connections by `fetch` or a WebSocket, which use the runtime's TLS settings. */
export function runtimeTlsRemedy(reason: string): string | undefined {
  return /certificate/i.test(reason)
    ? "check the host name, or trust its CA with NODE_EXTRA_CA_CERTS"
    : undefined;
}
