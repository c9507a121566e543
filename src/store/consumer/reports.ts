/**
 * Passes the messages of channels without history to the store, after they were published. One round is on its way at a
 * time, with one write for each channel, so a write that must be repeated keeps the order of its channel.
 */
import { Deque } from "../../lib/collections/deque.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { decodeEvent, encodeEvent, homeOf, KINDS } from "../log/events.ts";
import { patiently } from "../log/patience.ts";
import { type Context, randomId } from "../leases/context.ts";

/** How many bytes may wait on this node. Each message counts with `REPORT_BYTES` more. */
export const REPORTS_BYTES_MAX: number = 16 * 1_048_576;
const REPORT_BYTES = 200;
const ROUND_BYTES = 1_048_576;

interface Report {
  /** Empty for a gap. */
  readonly channel: string;
  readonly event: Uint8Array;
}

/** Returns the names of the consumers of a channel's messages. */
type Hearers = (channel: string) => readonly string[];

export class Reports {
  /** The consumers for which this node has had a message. */
  readonly served: Set<string> = new Set();
  readonly #context: Context;
  readonly #servedMore: () => void;
  readonly #waiting = new Deque<Report>();
  /** The consumers for which a gap is waiting. An empty name stands for all. */
  readonly #gaps = new Set<string>();
  #hearersOf: Hearers | undefined;
  #id: string | undefined;
  #count = 0;
  #bytes = 0;
  #isSending = false;
  #hasStopped = false;

  /** `servedMore` is called when `served` has grown. */
  constructor(context: Context, servedMore: () => void) {
    this.#context = context;
    this.#servedMore = servedMore;
  }

  get isIdle(): boolean {
    return !this.#isSending && this.#waiting.size === 0;
  }

  /** Until the first call, all messages wait, because there may be a consumer. */
  want(hearersOf: Hearers): void {
    if (this.#hearersOf === undefined) {
      const early = Array.from({ length: this.#waiting.size }, () => this.#take());
      for (const report of early) {
        const hearers = hearersOf(report.channel);
        if (report.channel !== "") this.#serve(hearers);
        if (hearers.length > 0) this.#push(report);
      }
    }
    this.#hearersOf = hearersOf;
    void this.#send();
  }

  stop(): void {
    this.#hasStopped = true;
  }

  /** `entry` returns the message as an entry of a log, or undefined if it is too long for the store. */
  add(channel: string, entry: () => Uint8Array | undefined): void {
    const hearers = this.#hearersOf?.(channel) ?? [""];
    if (hearers.length === 0) return;
    if (this.#hearersOf !== undefined) this.#serve(hearers);
    const rest = this.#bytes < REPORTS_BYTES_MAX ? entry() : undefined;
    const text = `${this.#id ??= randomId(this.#context)}_${++this.#count}`;
    if (rest !== undefined) {
      this.#push({ channel, event: encodeEvent({ kind: KINDS.passed, channel, text, rest }) });
    }
    for (const consumer of rest === undefined ? hearers : []) {
      if (this.#gaps.has(consumer)) continue;
      this.#gaps.add(consumer);
      this.#push({
        channel: "",
        event: encodeEvent({ kind: KINDS.gap, channel: consumer, text: `gap_${text}` }),
      });
      const why = "it exceeds logs.appendBytesMax, or too many wait for the store";
      if (consumer !== "") {
        this.#context.logger.warn(`a consumer misses a message: ${why}`, { consumer, channel });
      }
    }
    void this.#send();
  }

  #serve(consumers: readonly string[]): void {
    const before = this.served.size;
    for (const consumer of consumers) this.served.add(consumer);
    if (this.served.size > before) this.#servedMore();
  }

  #push(report: Report): void {
    this.#waiting.pushBack(report);
    this.#bytes += bytesOf(report);
  }

  #take(): Report {
    const report = this.#waiting.popFront() as Report;
    this.#bytes -= bytesOf(report);
    if (report.channel === "") this.#gaps.delete(decodeEvent(report.event).channel);
    return report;
  }

  async #send(): Promise<void> {
    if (this.#isSending || this.#hearersOf === undefined) return;
    this.#isSending = true;
    while (this.#waiting.size > 0 && !this.#hasStopped) {
      const round = new OrderedNameMap<Uint8Array[]>();
      for (let bytes = 0; bytes < ROUND_BYTES && this.#waiting.size > 0;) {
        const report = this.#take(), events = round.get(report.channel) ?? [];
        if (events.push(report.event) === 1) round.set(report.channel, events);
        bytes += bytesOf(report);
      }
      await Promise.all(Array.from(round, ([channel, events]) => this.#insist(channel, events)));
    }
    this.#isSending = false;
  }

  /** A repeated event has the same id. Any refusal may pass, even `unsupported`: an operator can mend Redis's policy. */
  async #insist(channel: string, entries: readonly Uint8Array[]): Promise<void> {
    const { store, clock } = this.#context;
    const name = homeOf({ kind: KINDS.passed, channel, text: "" });
    const write = async (): Promise<void> => {
      const { outcome } = await store.write(name, { kind: "tell", holder: "", entries });
      if (outcome !== "done") throw new FlotillaError("unavailable", `cannot report a message: ${outcome}`);
    };
    // It fails only when this node stops, and then nobody waits for it.
    await patiently(clock, write, () => this.#hasStopped).catch(() => {});
  }
}

function bytesOf({ event }: Report): number {
  return event.byteLength + REPORT_BYTES;
}
