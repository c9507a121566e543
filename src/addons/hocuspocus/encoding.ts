import { type Bytes, concatBytes } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { type Document, Y } from "../../lib/runtime/packages/yjs.ts";
import type { Context } from "./context.ts";
import type { Footprint } from "./footprint.ts";
import { frameOf, SYNC, TYPES } from "./frames.ts";
import { stepsFor } from "./weight.ts";
import { authorsOf, clockOf, structsIn } from "./yjs_adapter.ts";

/** Hocuspocus encodes a smaller document for each newcomer. */
const SHARED_BYTES_MIN = 65_536;
/** How long an encoding waits for the next newcomer, in ms. */
const KEPT_MS = 5_000;
/** What a newcomer costs besides the bytes that she gets. */
const TURN_STEPS = 1_000;
/** Finding the deletions of a document costs this share of encoding it. */
const DELETIONS_SHARE = 0.01;

/** The whole document for one newcomer. She then only asks Hocuspocus for what has come after `stateVector`. */
export interface Head {
  readonly frame: Bytes;
  readonly stateVector: Uint8Array;
}

/** Encodes a large document once for all newcomers, until its next edit. Each of them takes a turn. */
export class Encoding {
  readonly #context: Context;
  readonly #document: Document;
  readonly #footprint: Footprint;
  /** The whole document, unless it has been edited since. */
  #update: Uint8Array | undefined;
  #head: (Head & { readonly address: string }) | undefined;
  #expiry: Timer | undefined;

  constructor(context: Context, document: Document, footprint: Footprint) {
    this.#context = context;
    this.#document = document;
    this.#footprint = footprint;
    document.on("update", () => this.#forget());
    document.on("destroy", () => this.#forget());
  }

  /** Resolves with undefined for a small document, and for one that has ended meanwhile. */
  async headFor(address: string, holder: string | undefined): Promise<Head | undefined> {
    const { budget } = this.#context;
    const { bytes } = this.#footprint;
    if (bytes < SHARED_BYTES_MIN) return undefined;
    await budget.turn(holder, stepsFor(0, bytes) + TURN_STEPS);
    if (this.#document.isDestroyed) return undefined;
    if (this.#update === undefined) budget.spend(holder, this.#footprint.steps);
    const update = this.#update ?? Y.encodeStateAsUpdate(this.#document);
    if (this.#head?.address !== address) {
      const frame = concatBytes(frameOf(address, TYPES.sync, SYNC.update, update.length), update);
      const stateVector = this.#head?.stateVector ?? Y.encodeStateVector(this.#document);
      this.#head = { address, frame, stateVector };
    }
    this.keep(this.#head.frame.subarray(-update.length));
    return this.#head;
  }

  /** Keeps the encoding of the document, as it is now, for the next newcomer. */
  keep(update: Uint8Array): void {
    this.#update = update;
    this.#expiry?.cancel();
    this.#expiry = this.#context.cluster.node.clock.timer(KEPT_MS, () => this.#forget());
    this.#expiry.unref?.();
  }

  /** Resolves when Hocuspocus may encode what a client with `stateVector` lacks. Throws if that is malformed. */
  turnFor(stateVector: Uint8Array, holder: string | undefined): Promise<void> | undefined {
    const known = Y.decodeStateVector(stateVector);
    let all = 0;
    let lacking = 0;
    for (const author of authorsOf(this.#document).keys()) {
      const clock = clockOf(this.#document, author);
      all += clock;
      lacking += Math.max(clock - (known.get(author) ?? 0), 0);
    }
    const deletionSteps = DELETIONS_SHARE * stepsFor(structsIn(this.#document), 0);
    return this.#context.budget.turn(
      holder,
      deletionSteps + this.#footprint.steps * lacking / Math.max(all, 1),
    );
  }

  #forget(): void {
    this.#expiry?.cancel();
    this.#expiry = undefined;
    this.#update = undefined;
    this.#head = undefined;
  }
}
