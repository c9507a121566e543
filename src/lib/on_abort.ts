import type { Unsubscribe } from "./events.ts";

const listenersBySignal = new WeakMap<AbortSignal, Listeners>();

/** The listeners of one signal. The signal itself knows only this object. */
class Listeners extends Set<() => void> {
  handleEvent(): void {
    for (const listener of this) listener();
  }
}

/**
 * Calls `listener` when `signal` aborts, unless it already has. `listener` must not throw.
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
