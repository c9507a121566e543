import { type Check, text } from "../option_rules.ts";

/**
 * The paths of the TLS certificate and key files, in PEM format. The files are reloaded every 10 s, so a
 * renewed certificate is used without a restart. Open connections stay open.
 */
export interface TlsFiles {
  /** The certificate, followed by any intermediate CA certificates. */
  readonly certFile: string;
  readonly keyFile: string;
  /**
   * The CA certificate. If set, the remote end must present a certificate issued by this CA (mutual TLS).
   * Default: only servers need a certificate, from a CA that the runtime trusts.
   */
  readonly caFile?: string | undefined;
}

const isPath: Check = (value) => value === undefined || text(value);

export const TLS_FILES_RULE: readonly [Check, string] = [
  (value) => {
    if (typeof value !== "object" || value === null) return false;
    const { certFile, keyFile, caFile, ...others } = value as Record<string, unknown>;
    return text(certFile) && text(keyFile) && isPath(caFile) && Object.keys(others).length === 0;
  },
  "an object with the paths certFile, keyFile and, for mutual TLS, caFile",
];
