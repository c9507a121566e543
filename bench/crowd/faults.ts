/** Compares what a client has received with what was acknowledged in its room. */

/**
 * Describes what is wrong, or returns undefined. Both lists have the numbers of messages. A message that was not
 * acknowledged may be missing or late, but must not come twice.
 */
export function faultIn(received: readonly number[], acknowledged: readonly number[]): string | undefined {
  const got = new Set(received), wanted = new Set(acknowledged);
  if (got.size < received.length) return `got a message twice: ${received}`;
  const missing = acknowledged.filter((number) => !got.has(number));
  if (missing.length > 0) return `misses the messages ${missing}`;
  const isInOrder = received.filter((number) => wanted.has(number)).every((each, at) =>
    each === acknowledged[at]
  );
  return isInOrder ? undefined : `got the messages out of order: ${received}`;
}
