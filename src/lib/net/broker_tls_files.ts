import type { BrokerTls } from "./broker_tls.ts";

/** Rejects with `invalid-option` if a file of `tls` cannot be used. */
export async function checkBrokerTlsFiles(tls: BrokerTls | undefined): Promise<void> {
  if (tls !== undefined) (await import("./broker_tls_node.ts")).readBrokerTls(tls);
}
