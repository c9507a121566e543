/**
 * Whether `value` is a promise. `instanceof` alone misses promises from another realm. It also misses the promises of
 * async functions if a library such as zone.js has replaced the global `Promise`.
 */
export function isPromise(value: unknown): value is Promise<unknown> {
  return value instanceof Promise ||
    (value as Partial<Promise<unknown>> | undefined)?.[Symbol.toStringTag] === "Promise";
}
