import { isPermitted, isServerRuntime } from "../runtime/runtime.ts";

/**
 * Waits until a DNS server answers a query for `host`, without occupying a thread. Call this before the
 * system resolver looks up `host`.
 *
 * The system resolver occupies one thread per lookup, for 10 s or more if the DNS server is down. Node has
 * two threads for lookups. Bun has a few and shares them with WebCrypto. So a few unanswered lookups would
 * block all other lookups. On Bun, they would also block the encryption between nodes.
 *
 * @throws FlotillaError `timeout` if no DNS server answers; the reason of `signal` if the signal fires first.
 */
export async function awaitDns(host: string, signal: AbortSignal): Promise<void> {
  // Deno does not need this check. It has hundreds of threads for DNS lookups, so a few hanging lookups do no
  // harm.
  if ("Deno" in globalThis || !isServerRuntime()) return;
  const { askDns } = await import("./dns_node.ts");
  await askDns(host, signal);
}

/**
 * Returns all addresses of `host` (IPv6 addresses in brackets). Returns an empty list if the runtime cannot
 * look up names. On Deno, omits the addresses that the process has no permission to dial. Rejects like
 * `awaitDns`, and also if `host` has no address.
 */
export async function addressesOf(host: string, signal: AbortSignal): Promise<readonly string[]> {
  if (!isServerRuntime() || !isPermitted({ name: "net", host })) return [];
  await awaitDns(host, signal);
  const { lookUp } = await import("./dns_node.ts");
  return (await lookUp(host)).filter((address) => isPermitted({ name: "net", host: address }));
}
