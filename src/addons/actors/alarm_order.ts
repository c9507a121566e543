import type { PendingAlarm } from "./contents.ts";

export type NamedAlarm = readonly [name: string, alarm: PendingAlarm];

/** Keeps an actor's alarms in the order of their times, so that the next ones are found without looking at all. */
export class AlarmOrder {
  readonly #sorted: NamedAlarm[];

  constructor(alarms: Iterable<NamedAlarm>) {
    this.#sorted = [...alarms].sort(([, one], [, other]) => one.time - other.time);
  }

  /** Earliest first. Changes with each call of `replace()`. */
  get sorted(): readonly NamedAlarm[] {
    return this.#sorted;
  }

  replace(name: string, before: PendingAlarm | undefined, alarm: PendingAlarm | null): void {
    if (before !== undefined) {
      let at = this.#placeAfter(before.time) - 1;
      while (at > 0 && this.#sorted[at]?.[0] !== name) at--;
      this.#sorted.splice(at, 1);
    }
    if (alarm !== null) this.#sorted.splice(this.#placeAfter(alarm.time), 0, [name, alarm]);
  }

  #placeAfter(time: number): number {
    let low = 0;
    let high = this.#sorted.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      const [, there] = this.#sorted[middle] as NamedAlarm;
      if (there.time <= time) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
