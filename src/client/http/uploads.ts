import { type Bytes, joinBytes } from "../../lib/bytes.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { POST_BYTES_MAX, POST_STATUS, SEQUENCE_HEADER } from "../../protocol/sdk/records.ts";

/** The pauses before a failed POST is repeated, in ms. A balancer may have chosen a node that has just stopped. */
const POST_RETRIES_MS = [0, 50, 200, 500, 1_000];

type Post = Omit<RequestInit, "headers"> & {
  readonly headers: Record<string, string>;
  readonly signal: AbortSignal;
};

/** Posts a sequence of bytes in order and exactly once, one POST at a time. What is added meanwhile leaves together. */
export class Uploads {
  /** How many bytes the node has not taken yet. */
  bytes = 0;
  readonly #url: string;
  readonly #post: Post;
  readonly #clock: Clock;
  readonly #failed: () => void;
  readonly #parts = new Deque<Bytes>();
  #sequence = 0;

  /** After `failed`, nothing more is posted. */
  constructor(url: string, post: Post, clock: Clock, failed: () => void) {
    this.#url = url;
    this.#post = post;
    this.#clock = clock;
    this.#failed = failed;
  }

  add(...parts: Bytes[]): void {
    if (this.bytes === 0) queueMicrotask(() => void this.#postAll());
    for (const part of parts) {
      if (part.length > 0) this.#parts.pushBack(part);
      this.bytes += part.length;
    }
  }

  async #postAll(): Promise<void> {
    while (this.bytes > 0) {
      const body = this.#nextBody();
      if (!await this.#deliver(body, ++this.#sequence)) return this.#failed();
      this.bytes -= body.length;
    }
  }

  #nextBody(): Bytes {
    const parts: Bytes[] = [];
    for (let room = POST_BYTES_MAX; room > 0 && this.#parts.size > 0;) {
      const part = this.#parts.popFront() as Bytes;
      if (part.length > room) this.#parts.pushFront(part.subarray(room));
      parts.push(part.subarray(0, room));
      room -= part.length;
    }
    return joinBytes(parts);
  }

  /** Resolves with whether the node has taken the body. It ignores a number that it has seen. */
  async #deliver(body: Bytes | null, sequence: number): Promise<boolean> {
    const headers = { ...this.#post.headers, [SEQUENCE_HEADER]: `${sequence}` };
    for (let failures = 0; !this.#post.signal.aborted;) {
      const status = await this.#statusOf({ ...this.#post, headers, body });
      if (status === POST_STATUS.taken || status === POST_STATUS.gone) return status === POST_STATUS.taken;
      if (status === POST_STATUS.waiting) {
        body = null;
        failures = 0;
        continue;
      }
      const pauseMs = POST_RETRIES_MS[failures++];
      if (pauseMs === undefined) break;
      await sleep(this.#clock, pauseMs);
    }
    return false;
  }

  /** Resolves with 0 if there is no response. */
  async #statusOf(post: Post): Promise<number> {
    // Node keeps a listener on the signal of each request until the request is collected, so each gets its own.
    const end = new AbortController(), abort = (): void => end.abort();
    post.signal.addEventListener("abort", abort);
    try {
      const response = await fetch(this.#url, { ...post, signal: end.signal });
      await response.arrayBuffer();
      return response.status;
    } catch {
      return 0;
    } finally {
      post.signal.removeEventListener("abort", abort);
    }
  }
}
