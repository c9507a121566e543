/**
 * What `flotilla/events` needs of a node.
 *
 * A server's listener checks each event with its schema. But an event carries the schema's output, which need not be a
 * valid input: a date has become text, or a transform has run. Such an event has a _proof_ that a node has checked it.
 */
import { hex, unhex, utf8 } from "../lib/bytes.ts";
import { derivedNameKey } from "../lib/derived_bits.ts";
import { FlotillaError, shown } from "../lib/errors.ts";
import { secretsOf } from "../lib/secret.ts";
import { EVENT_PROOFS, ORDERS } from "../peers/link/capabilities.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import { type ResolvedOptions, takesClients } from "./options.ts";

const PROOF_BYTES = 16;

export class TypedEvents {
  readonly #options: ResolvedOptions;
  readonly #links: Pick<ClusterLinks, "sessions">;
  /** The names of the events for which the log has a warning. */
  readonly #warned = new Set<string>();
  /** The first key signs, and all are accepted. */
  #keys: readonly Promise<CryptoKey>[] | undefined;
  #isUsed = false;
  #hasUncheckedClients = false;

  constructor(options: ResolvedOptions, links: Pick<ClusterLinks, "sessions">) {
    this.#options = options;
    this.#links = links;
  }

  /** Must be called before typed events are used in channels. Throws `invalid-option` if clients may publish unchecked. */
  use(): void {
    if (this.#hasUncheckedClients) throw unchecked();
    this.#isUsed = true;
  }

  /** Must be called with the options of each way in for clients. Throws `invalid-option` if they may publish unchecked events. */
  serve({ authorize, onPublish }: { readonly authorize?: unknown; readonly onPublish?: unknown }): void {
    const mayPublish = takesClients(this.#options) && (authorize !== undefined || this.#options.dev);
    if (!mayPublish || onPublish !== undefined) return;
    if (this.#isUsed) throw unchecked();
    this.#hasUncheckedClients = true;
  }

  /** Whether a node of release 0.6 is connected. Its valid events may fail the check, and have no proof. */
  get hasOlderPeer(): boolean {
    return [...this.#links.sessions()].some(({ capabilities }) =>
      capabilities.has(ORDERS) && !capabilities.has(EVENT_PROOFS)
    );
  }

  async prove(text: string): Promise<string> {
    return hex(await signatureOf(text, this.#allKeys[0] as Promise<CryptoKey>));
  }

  async isProven(text: string, proof: string): Promise<boolean> {
    if (proof.length !== 2 * PROOF_BYTES) return false;
    const given = unhex(proof);
    const signatures = await Promise.all(this.#allKeys.map((key) => signatureOf(text, key)));
    // Takes the same time wherever a byte differs.
    return signatures.some((each) => each.reduce((sum, byte, at) => sum | byte ^ (given[at] ?? 0), 0) === 0);
  }

  /** Logs once for each name. The issues stay out, because they may quote the data. */
  dropped(event: string, channel: string): void {
    if (this.#warned.has(event)) return;
    this.#warned.add(event);
    this.#options.logger.warn(
      "a typed listener has not got an event whose data do not match the schema: check the backends and the onPublish that let it pass",
      { event: shown(event), channel: shown(channel) },
    );
  }

  get #allKeys(): readonly Promise<CryptoKey>[] {
    const { clusterName, secret, dev, random } = this.#options;
    // Without a secret, anybody could compute the key. Such a node has no peers, so it makes one up.
    return this.#keys ??= secretsOf(secret ?? (dev ? "dev" : hex(random.bytes(32))))
      .map((each) => derivedNameKey(clusterName, each, "proofs of events"));
  }
}

async function signatureOf(text: string, key: Promise<CryptoKey>): Promise<Uint8Array> {
  return new Uint8Array(await crypto.subtle.sign("HMAC", await key, utf8(text)), 0, PROOF_BYTES);
}

function unchecked(): FlotillaError {
  return new FlotillaError(
    "invalid-option",
    "cannot use typed events while clients may publish unchecked: add ...typed(cluster, events).handlers() to the " +
      "options that serve clients, or set onPublish there",
  );
}
