/**
 * Counts the timers, listeners and memory of a worker process. Import this module before all others, so that
 * it also counts their timers.
 */
import { liveMemory } from "../../bench/support/live_memory.ts";

/** The resources that a worker process holds. */
export interface Held {
  /** Timeouts and intervals that may still fire, set by any module through the global functions. */
  readonly timers: number;
  /** The number of listeners on the worker's shared abort signal. */
  readonly listeners: number;
  /** The heap memory after a garbage collection. */
  readonly heapBytes: number;
}

const timers = new Set<unknown>();

function countTimers(once: boolean): ProxyHandler<typeof setTimeout> {
  return {
    apply(target, self, [fire, ...rest]: [(...args: unknown[]) => void, ...unknown[]]) {
      const counted = (...args: unknown[]): void => {
        if (once) timers.delete(timer);
        fire(...args);
      };
      const timer: unknown = Reflect.apply(target, self, [counted, ...rest]);
      timers.add(timer);
      return timer;
    },
  };
}

const forget: ProxyHandler<typeof clearTimeout> = {
  apply(target, self, args: unknown[]) {
    timers.delete(args[0]);
    return Reflect.apply(target, self, args);
  },
};

globalThis.setTimeout = new Proxy(globalThis.setTimeout, countTimers(true));
globalThis.setInterval = new Proxy(globalThis.setInterval, countTimers(false));
globalThis.clearTimeout = new Proxy(globalThis.clearTimeout, forget);
globalThis.clearInterval = new Proxy(globalThis.clearInterval, forget);

/** An abort signal that never aborts and counts its listeners. */
export class CountedSignal {
  readonly signal: AbortSignal = new AbortController().signal;
  readonly #listeners = new Set<unknown>();

  constructor() {
    const { signal } = this;
    const add = signal.addEventListener.bind(signal);
    const remove = signal.removeEventListener.bind(signal);
    signal.addEventListener = (type: string, listener: EventListener): void => {
      this.#listeners.add(listener);
      add(type, listener);
    };
    signal.removeEventListener = (type: string, listener: EventListener): void => {
      this.#listeners.delete(listener);
      remove(type, listener);
    };
  }

  get listeners(): number {
    return this.#listeners.size;
  }
}

export async function heldNow(signal: CountedSignal): Promise<Held> {
  const { heapBytes } = await liveMemory();
  return { timers: timers.size, listeners: signal.listeners, heapBytes };
}
