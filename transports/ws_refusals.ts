/** Remembers whether the nodes at the configured addresses refuse this node, as opposed to not answering. */
import type { Clock } from "../src/lib/clock.ts";
import { asWarning, type Warning } from "../src/lib/warning.ts";
import { CLOSE } from "../src/lib/net/close_codes.ts";

/** A refusal is forgotten after this many ms. That is longer than the pause between two attempts to dial. */
const REMEMBERED_MS = 20_000;

/** Names a close code within the reason for a failed dial, in which a bare number could be a port. */
export function closeTag(code: number): string {
  return `code ${code}`;
}

/**
 * The remedy for each kind of refusal, by the text with which a dial failed. The runtimes report no codes. A status
 * such as 503 is no refusal, because a load balancer sends it to the first node.
 */
const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [
    new RegExp(`${closeTag(CLOSE.unauthorized)}\\b|: 40[13]$`),
    "set the option secret to the same text on all nodes (--secret)",
  ],
  [/wrong-cluster/, "set the option clusterName to the same text on all nodes (--cluster-name)"],
  [/certificate|UnknownIssuer|\balert\b/i, "check the certificates and the option nodeTls (--config)"],
  [/wrong.version.number/i, "it does not use TLS there, so write ws:// in the option nodes (--nodes)"],
];

export class Refusals {
  readonly #clock: Clock;
  #latest: { readonly remedy: string; readonly at: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** See `ClusterTransport.refusal`. */
  get current(): Warning | undefined {
    const latest = this.#latest;
    if (latest === undefined || this.#clock.now() - latest.at > REMEMBERED_MS) return undefined;
    return asWarning(`every node that answers refuses this one: ${latest.remedy}`);
  }

  failed(reason: string): void {
    const remedy = REMEDIES.find(([pattern]) => pattern.test(reason))?.[1];
    if (remedy !== undefined) this.#latest = { remedy, at: this.#clock.now() };
  }
}
