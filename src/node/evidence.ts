/**
 * Evidence that the store works: a node signs another node's challenge if it has had the store for as long as the
 * challenge says. The signature covers the kind of store, because nodes differ in that while their data move. Clients carry both, so neither may be trusted without the signature.
 */
import { equalBytes, hex, utf8 } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import { derivedNameKey } from "../lib/derived_bits.ts";
import type { Random } from "../lib/random.ts";
import { type Secret, secretsOf } from "../lib/secret.ts";
import type { StoreKind } from "../store/contract.ts";

/** How long the signer must have had the store, in ms, and a nonce. */
const CHALLENGE = /^(\d{1,10})-[0-9a-f]{24}$/;
const NONCE_BYTES = 12;
/** Evidence must fit into the reason of a close frame. */
const SIGNATURE_BYTES = 16;

interface Options {
  /** The kinds of store that this node uses. It signs for the first. */
  kinds(): readonly StoreKind[];
  readonly clock: Clock;
  readonly random: Random;
  readonly clusterName: string;
  readonly secret?: Secret | undefined;
}

export class Evidence {
  /** Since when this node has had the store without a break, and has taken clients. Undefined otherwise. */
  servedSince: number | undefined;
  readonly #options: Options;
  /** When this node made each of its open challenges, oldest first. */
  readonly #challenges = new Map<string, number>();
  #keys: Promise<CryptoKey[]> | undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Returns a new challenge for a node that has had the store for `servedMs`. It is open for as long. */
  challenge(servedMs: number): string {
    const { clock, random } = this.#options, now = clock.now();
    for (const [old, madeAt] of this.#challenges) if (now - madeAt > servedMs) this.#challenges.delete(old);
    const challenge = `${Math.ceil(servedMs)}-${hex(random.bytes(NONCE_BYTES))}`;
    this.#challenges.set(challenge, now);
    return challenge;
  }

  withdrawChallenges(): void {
    this.#challenges.clear();
  }

  /** Resolves with the evidence for another node's challenge, or with "" if this node cannot give it. */
  async give(challenge: string): Promise<string> {
    const wantedMs = Number(CHALLENGE.exec(challenge)?.[1] ?? Infinity);
    if (this.#options.clock.now() - (this.servedSince ?? Infinity) < wantedMs) return "";
    const [evidence = ""] = await this.#signed(challenge);
    return evidence;
  }

  /** Resolves with the time of the open challenge that `evidence` answers. Undefined if it is forged or outdated. */
  async verify(evidence: string): Promise<number | undefined> {
    const [challenge = ""] = evidence.split(".", 1);
    if (!this.#challenges.has(challenge)) return undefined;
    const isSigned = (await this.#signed(challenge)).some((each) => equalBytes(utf8(each), utf8(evidence)));
    return isSigned ? this.#challenges.get(challenge) : undefined;
  }

  /** Resolves with the evidence under each secret and kind of store of this node, its own first. */
  async #signed(challenge: string): Promise<string[]> {
    const { clusterName, secret, kinds } = this.#options;
    this.#keys ??= Promise.all(
      secretsOf(secret).map((each) => derivedNameKey(clusterName, each, "evidence of the store")),
    );
    const signed = async (key: CryptoKey, kind: StoreKind): Promise<string> => {
      const signature = await crypto.subtle.sign("HMAC", key, utf8(`${kind} ${challenge}`));
      return `${challenge}.${hex(new Uint8Array(signature, 0, SIGNATURE_BYTES))}`;
    };
    return await Promise.all((await this.#keys).flatMap((key) => kinds().map((kind) => signed(key, kind))));
  }
}
