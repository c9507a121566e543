import type { Clock } from "../clock.ts";

/** How long a server may take to vote, in ms. */
const VOTE_MS_MAX = 1_000;

/**
 * Resolves with true as soon as more than half of `count()` servers have agreed. A vote resolves with the name of its
 * server to agree. One that is undefined, rejects or comes late does not count.
 */
export function hasMajority(
  votes: readonly Promise<string | undefined>[],
  count: () => number,
  clock: Clock,
): Promise<boolean> {
  const agreeing = new Set<string>(), { promise, resolve } = Promise.withResolvers<boolean>();
  const late = clock.timer(VOTE_MS_MAX, () => resolve(false));
  void Promise.allSettled(votes.map(async (vote) => {
    const name = await vote;
    if (name !== undefined && agreeing.add(name).size > count() / 2) resolve(true);
  })).then(() => resolve(false));
  return promise.finally(() => late.cancel());
}
