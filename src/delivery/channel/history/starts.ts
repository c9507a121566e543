/**
 * Signs where a user was admitted to a channel. A client without the right `history` shows that to any node, and may then
 * read from there. The text is `ERA.COUNT.TIME.SIGNATURE`, with the numbers in base 36.
 */
import { utf8 } from "../../../lib/bytes.ts";
import type { Clock } from "../../../lib/clock.ts";
import { countOf, eraOf, offsetOf } from "../../../lib/offset.ts";
import { type Secret, secretsOf } from "../../../lib/secret.ts";
import { channelAudience } from "../audiences.ts";
import type { BanList } from "../../bans/ban_list.ts";
import type { Subject } from "../../bans/contract.ts";
import { BAN_KEPT_MS, type BanTimes } from "../../bans/ban_times.ts";

/** 96 bits. Only a node can check a guess. */
const SIGNATURE_CHARS = 16;
/** A day less than the store keeps the time of a ban. */
const START_LIFE_MS = BAN_KEPT_MS - 86_400_000;
const SIGNED_START = /^((\w{1,11})\.(\w{1,11})\.(\w{1,11}))\.([\w-]{16})$/;

interface Hmac {
  update(text: string): Hmac;
  digest(encoding: "base64url"): string;
}

interface NodeCrypto {
  createHmac(algorithm: "sha256", key: string): Hmac;
  timingSafeEqual(one: Uint8Array, other: Uint8Array): boolean;
}

interface BuiltInModules {
  readonly process: { getBuiltinModule(name: "node:crypto"): NodeCrypto };
}

export interface Start {
  /** The end of the history when the client was admitted. */
  readonly offset: string;
  /** No ban before this time concerns the client. In milliseconds since the Unix epoch. */
  readonly time: number;
}

export interface StartsOptions {
  readonly clusterName: string;
  readonly secret?: Secret | undefined;
  readonly dev: boolean;
}

export class Starts {
  /** The first key signs. All are accepted, as the secrets are between nodes. */
  readonly #keys: readonly string[];
  readonly #clock: Pick<Clock, "now" | "wallTime">;
  readonly #bans: Pick<BanList, "concerning">;
  readonly #banTimes: Pick<BanTimes, "latest">;

  constructor(
    { clusterName, secret, dev }: StartsOptions,
    clock: Pick<Clock, "now" | "wallTime">,
    bans: Pick<BanList, "concerning">,
    banTimes: Pick<BanTimes, "latest">,
  ) {
    // Without a secret, anybody could compute the key. Such a node has no peers, so it can make one up.
    const secrets = secretsOf(secret ?? (dev ? "dev" : crypto.randomUUID()));
    this.#keys = secrets.map((each) => JSON.stringify(["flotilla starts", clusterName, each]));
    this.#clock = clock;
    this.#bans = bans;
    this.#banTimes = banTimes;
  }

  sign({ offset, time }: Start, audience: string, userId: string | null): string {
    const body = [eraOf(offset), countOf(offset), Math.floor(time)].map((each) => each.toString(36)).join(
      ".",
    );
    return `${body}.${signatureOf(this.#keys[0] as string, body, audience, userId)}`;
  }

  /** Returns undefined unless a node has signed `text` for this user and audience, and no ban has followed. Rejects like `LogStore.read()`. */
  async verify(text: string, audience: string, subject: Subject): Promise<Start | undefined> {
    const [, body, era = "", count = "", time = "", signature = ""] = SIGNED_START.exec(text) ?? [];
    if (body === undefined) return undefined;
    const isSigned = this.#keys.some((key) =>
      nodeCrypto().timingSafeEqual(utf8(signature), utf8(signatureOf(key, body, audience, subject.userId)))
    );
    if (!isSigned) return undefined;
    const start = { offset: offsetOf(parseInt(era, 36), parseInt(count, 36)), time: parseInt(time, 36) };
    if (this.#clock.wallTime() - start.time > START_LIFE_MS) return undefined;
    return await this.#wasBanned(subject, audience, start.time) ? undefined : start;
  }

  /** A user who is admitted again must not read what was said while she was out. */
  async #wasBanned(subject: Subject, audience: string, time: number): Promise<boolean> {
    const { userId } = subject;
    if (userId !== null && time <= await this.#banTimes.latest(userId, audience)) return true;
    // The store may not have the latest bans yet.
    const signedAt = this.#clock.now() - (this.#clock.wallTime() - time);
    return this.#bans.concerning(subject, -Infinity).some(({ ban, issuedAt }) => {
      if ("channel" in ban && channelAudience(ban.channel) !== audience) return false;
      return ban.time === undefined ? signedAt < issuedAt : time <= ban.time;
    });
  }
}

function signatureOf(key: string, body: string, audience: string, userId: string | null): string {
  const signed = JSON.stringify([body, audience, userId]);
  return nodeCrypto().createHmac("sha256", key).update(signed).digest("base64url").slice(0, SIGNATURE_CHARS);
}

/** WebCrypto would make each subscription wait for the thread pool. A guest at the edge lacks this module, and signs nothing. */
function nodeCrypto(): NodeCrypto {
  return (globalThis as unknown as BuiltInModules).process.getBuiltinModule("node:crypto");
}
