import type { Unsubscribe } from "./events.ts";

const listenersBySignal = new WeakMap<AbortSignal, Listeners>();

/** The listeners of one signal. This set is registered with the signal as a single listener. */
class Listeners extends Set<() => void> {
  handleEvent(): void {
    for (const listener of this) listener();
  }
}

/**
 * Calls `listener` when `signal` aborts. Never calls it if `signal` is already aborted. `listener` must not throw.
 *
 * Use this for the signal of an application, which thousands of calls may share. On Node and Deno,
 * `addEventListener()` searches all listeners, so a burst of calls would block the node for seconds.
 */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): Unsubscribe {
  if (!signal) return () => {};
  const listeners = listenersBySignal.get(signal) ?? new Listeners();
  listenersBySignal.set(signal, listeners);
  if (listeners.size === 0) signal.addEventListener("abort", listeners);
  listeners.add(listener);
  return () => {
    if (listeners.delete(listener) && listeners.size === 0) signal.removeEventListener("abort", listeners);
  };
}
