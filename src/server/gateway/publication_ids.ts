import { hex, utf8 } from "../../lib/bytes.ts";
import type { PublishCall, Request } from "../../protocol/commands.ts";

/** The request that has brought a call. */
export type RequestKey = Pick<Request, "sender" | "number">;

/**
 * Makes the ids that `onPublish` gets for one connection's publications. A client chooses its `sender`, so the user is
 * part of the id. Both are hashed, because applications show ids to others, and a `sender` gives access to replies.
 */
export class PublicationIds {
  readonly #userId: string | null;
  /** A client mostly publishes in the same channel again, which then needs no hashing. */
  #latest: { readonly channel: string; readonly digest: Promise<string> } | undefined;

  constructor(userId: string | null) {
    this.#userId = userId;
  }

  async of({ channel, once }: PublishCall, request: RequestKey): Promise<string> {
    if (this.#latest?.channel !== channel) {
      this.#latest = { channel, digest: digestOf([this.#userId, hex(request.sender), channel]) };
    }
    // A repeated publication is a new request, but keeps its sequence in the channel.
    return `${await this.#latest.digest}-${once === undefined ? `r${request.number}` : once.sequence}`;
  }
}

async function digestOf(parts: readonly (string | null)[]): Promise<string> {
  return hex(new Uint8Array(await crypto.subtle.digest("SHA-256", utf8(JSON.stringify(parts))), 0, 16));
}
