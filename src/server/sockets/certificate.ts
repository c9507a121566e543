/** The certificate of a listener that uses TLS. */
import { every, type Timer } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import type { TlsFiles } from "../../lib/net/tls_files.ts";
import { type Certificate, readCertificate } from "../../lib/net/tls_node.ts";
import type { ListenSettings } from "./contract.ts";

/** How often the files are read again, in ms. */
const CHECK_MS = 10_000;

/** The TLS options of a server, with the names that Bun and Node share. */
export interface ServerTls extends Certificate {
  readonly requestCert: boolean;
  readonly rejectUnauthorized: boolean;
}

/** Requires a certificate from clients (mutual TLS) only if the option `caFile` is set. */
export function serverTls(certificate: Certificate): ServerTls {
  const isMutual = certificate.ca !== undefined;
  return { ...certificate, requestCert: isMutual, rejectUnauthorized: isMutual };
}

/**
 * Calls `use` whenever the files contain a new certificate. `first` is the certificate with which the
 * listener has started. Ignores files that cannot be used, because they may be only partly updated.
 */
export function watchCertificate(
  { clock, logger }: ListenSettings,
  files: TlsFiles,
  first: Certificate,
  use: (certificate: Certificate) => void,
): Timer {
  let latest = first;
  return every(clock, CHECK_MS, () => {
    try {
      const next = readCertificate(files);
      if (next.cert === latest.cert && next.ca === latest.ca) return;
      use(next);
      latest = next;
      logger.info("using the new certificate", { certFile: files.certFile });
    } catch (thrown) {
      logger.warn("still using the old certificate", { reason: reasonOf(thrown) });
    }
  });
}
