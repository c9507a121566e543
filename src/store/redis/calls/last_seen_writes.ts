/** What one node knows about a bucket's stamp. From that, the script tells whether Redis has lost writes. */
import type { Master } from "./masters.ts";
import { READ_STAMP } from "./script_start.ts";
import type { CheckResult } from "./step.ts";

/** What a call tells the script. */
export interface Expectation {
  /** Epochs, each followed by the highest count of writes that was seen in it. */
  readonly seen: readonly number[];
  /** The script ends this epoch and any earlier one. */
  readonly doubted?: number | undefined;
  /** Replaces the stamp's marker. */
  readonly marker?: string;
  /** For a stamp that has none, because Redis was emptied. */
  readonly knownMarker?: string | undefined;
}

export interface BucketState {
  readonly epoch: number;
  readonly checkResult: CheckResult;
}

/** What the short script compares with a stamp and its heads. */
export interface Settled {
  readonly epoch: number;
  readonly writes: number;
  readonly eraFloor: number;
}

export class LastSeenWrites {
  /** As of the latest answer. */
  state: BucketState | undefined;
  /** Called when the epoch or the result of its loss check has changed, before the steps of that call are settled. */
  changed: (state: BucketState, before: BucketState | undefined) => void = () => {};
  readonly #stampKey: string;
  /** The connection of the latest answer. */
  #master: Master | undefined;
  #knownMarker: string | undefined;
  /** By epoch: the counts of writes that this node has seen or inherited. The script compares each earlier one once. */
  readonly #seen = new Map<number, number>();

  constructor(stampKey: string) {
    this.#stampKey = stampKey;
  }

  /** See `Expectation.seen`. */
  get seen(): number[] {
    const seen: number[] = [];
    for (const [epoch, writes] of this.#seen) seen.push(epoch, writes);
    return seen;
  }

  note(epoch: number, writes: number): void {
    this.#seen.set(epoch, Math.max(writes, this.#seen.get(epoch) ?? 0));
  }

  /** Returns undefined while the full script has something to compare or to learn on this connection. */
  settledOn(master: Master): Settled | undefined {
    const { state } = this, writes = state && this.#seen.get(state.epoch);
    if (state === undefined || writes === undefined || this.#seen.size > 1) return undefined;
    if (master !== this.#master || state.checkResult.isCheckingLoss) return undefined;
    return { epoch: state.epoch, writes, eraFloor: state.checkResult.eraFloor };
  }

  /** Returns undefined if `inquire()` must find it out. */
  expectation(master: Master): Expectation | undefined {
    const { seen } = this;
    if (master.serverId !== undefined) return { seen };
    return master === this.#master ? { seen, knownMarker: this.#knownMarker } : undefined;
  }

  /** For the first call on a connection to a server without an id. Changes no key. */
  async inquire({ client, markers }: Master): Promise<Expectation> {
    const [stored, marker] = await client
      .sendCommand<[number, string]>(["EVAL", READ_STAMP, "1", this.#stampKey]);
    // A lost connection needs a check even if the marker is there: some providers keep their scripts through a failover.
    const doubted = this.state?.epoch, { seen } = this;
    if (await markers.has(marker)) return { seen, doubted, knownMarker: marker };
    return { seen, doubted: Math.max(Number(stored), doubted ?? 0), marker: await markers.own() };
  }

  answered(
    master: Master,
    expected: Expectation,
    { epoch, writes, checkResult }: BucketState & { readonly writes: number },
  ): void {
    const { seen } = expected, before = this.state;
    this.#master = master;
    this.#knownMarker = expected.knownMarker ?? expected.marker;
    for (let at = 0; at < seen.length; at += 2) {
      const compared = seen[at] as number;
      if (compared !== epoch && this.#seen.get(compared) === seen[at + 1]) this.#seen.delete(compared);
    }
    this.note(epoch, writes);
    const isSame = before?.epoch === epoch && before.checkResult.generation === checkResult.generation &&
      before.checkResult.isCheckingLoss === checkResult.isCheckingLoss;
    if (!isSame) this.changed(this.state = { epoch, checkResult }, before);
  }
}
