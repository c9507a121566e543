/** Looks up host names with node:dns. `dns.ts` explains why `askDns()` runs before `lookUp()`. */
import dns from "node:dns";
import { readFile } from "node:fs/promises";
import { isIP } from "node:net";
import { FlotillaError, shown } from "../errors.ts";
import { isLoopback, withoutBrackets } from "./loopback.ts";

/**
 * The timeout of the first DNS attempt; it doubles for the second. Both attempts fit within the timeout of
 * `dial()`.
 */
const TRY_MS = 1_000;
const TRIES = 2;
/** Names with fewer dots than this are looked up in the search domains first (resolv.conf(5)). */
const NDOTS_DEFAULT = 1;

/** Returns all addresses of `host`, using the system resolver. IPv6 addresses are in brackets. */
export async function lookUp(host: string): Promise<string[]> {
  const found = await dns.promises.lookup(withoutBrackets(host), { all: true });
  return found.map(({ address, family }) => family === 6 ? `[${address}]` : address);
}

/**
 * Waits until a DNS server answers a query for `host`, even if the answer is that the name does not
 * exist. Uses c-ares, which occupies no thread while it waits. Like the system resolver, checks the `hosts`
 * file first and adds the search domains to short names: in Kubernetes, `app` may mean
 * `app.default.svc.cluster.local`.
 *
 * @param folder The folder with the system's `hosts` and `resolv.conf`.
 * @throws FlotillaError `timeout` when the DNS does not answer; the reason of `signal` if the signal fires
 *   first.
 */
export async function askDns(host: string, signal: AbortSignal, folder = "/etc"): Promise<void> {
  const name = host.toLowerCase();
  if (isLoopback(name) || isIP(withoutBrackets(name)) !== 0) return;
  // The system resolves `.local` names with multicast DNS (RFC 6762). Some DNS servers never answer
  // queries for them.
  if (/^[^.]+\.local\.?$/.test(name)) return;
  const [hosts, resolvConf] = await Promise.all([lines(`${folder}/hosts`), lines(`${folder}/resolv.conf`)]);
  if (hosts.some(([, ...names]) => names.includes(name))) return;
  const resolver = new dns.promises.Resolver({ timeout: TRY_MS, tries: TRIES });
  // Uses the DNS servers that the application has set for its process.
  resolver.setServers(dns.getServers());
  signal.throwIfAborted();
  signal.addEventListener("abort", () => resolver.cancel(), { once: true });
  for (const candidate of candidates(name, resolvConf)) {
    const code = await resolver.resolve4(candidate).then(() => "", ({ code }: { code?: string }) => code);
    signal.throwIfAborted();
    if (code === "ETIMEOUT") {
      throw new FlotillaError("timeout", `cannot look up ${shown(host)}: the DNS does not answer`);
    }
    // ENODATA means that the name exists, but has no IPv4 address.
    if (code === "" || code === "ENODATA") return;
  }
}

/** Returns the full names that `name` may mean, in the order in which the system tries them. */
function candidates(name: string, resolvConf: readonly (readonly string[])[]): string[] {
  if (name.endsWith(".")) return [name];
  const domains = resolvConf.findLast(([key]) => key === "search" || key === "domain")?.slice(1) ?? [];
  const options = resolvConf.flatMap(([key, ...values]) => key === "options" ? values : []);
  const ndots = options.findLast((option) => option.startsWith("ndots:"))?.slice("ndots:".length);
  const searched = domains.map((domain) => `${name}.${domain}`);
  const dots = name.split(".").length - 1;
  return dots >= Number(ndots ?? NDOTS_DEFAULT) ? [name, ...searched] : [...searched, name];
}

/** Returns the words of each line of a file, without comments. Treats a missing file as empty. */
async function lines(path: string): Promise<string[][]> {
  const text = await readFile(path, "utf8").catch(() => "");
  return text.toLowerCase().split("\n").map((line) => line.replace(/[#;].*/, "").trim().split(/\s+/));
}
