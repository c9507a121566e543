/** Two contexts of the npm package `resumable-stream`, on a Redis in memory, to compare results with. */
import { createResumableStreamContext } from "resumable-stream/generic";

export function loadOriginal(waitUntil) {
  const values = new Map(), listeners = new Map();
  const redis = {
    connect: async () => {},
    get: async (key) => values.get(key) ?? null,
    set: async (key, value) => values.set(key, value),
    async incr(key) {
      const next = Number(values.get(key) ?? 0) + 1;
      if (Number.isNaN(next)) throw new Error("ERR value is not an integer or out of range");
      values.set(key, String(next));
      return next;
    },
    subscribe: async (channel, listener) => void listeners.set(channel, listener),
    unsubscribe: async (channel) => listeners.delete(channel),
    publish: async (channel, message) => void listeners.get(channel)?.(message),
  };
  return [0, 1].map(() => createResumableStreamContext({ waitUntil, publisher: redis, subscriber: redis }));
}
