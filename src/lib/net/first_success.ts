/** Tries several servers, of which any one is enough. */
import type { Clock, Timer } from "../clock.ts";
import { reasonOf } from "../errors.ts";
import { onAbort } from "../on_abort.ts";

/** The head start of each attempt before the next one, as in "Happy Eyeballs" (RFC 8305, section 5). */
const HEAD_START_MS = 250;
const REASONS_MAX = 4;

/** Returns a controller that also aborts when `parent` does. Once it has aborted, `parent` no longer keeps it. */
export function childOf(parent: AbortSignal): AbortController {
  const child = new AbortController();
  if (parent.aborted) child.abort(parent.reason);
  else {child.signal.addEventListener("abort", onAbort(parent, () => child.abort(parent.reason)), {
      once: true,
    });}
  return child;
}

/**
 * Calls `attempt` for one candidate after the other, and resolves with the first result. The next attempt starts when
 * one has failed or has had its head start, so that a silent server delays nobody for long. The signals of all other
 * attempts abort; that of the winner aborts with `signal`. If all fail, rejects with their errors in an
 * `AggregateError`, whose message lists the first distinct reasons.
 */
export function firstSuccess<Candidate, Result>(
  candidates: readonly Candidate[],
  attempt: (candidate: Candidate, signal: AbortSignal) => Promise<Result>,
  clock: Clock,
  signal: AbortSignal,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const started: AbortController[] = [];
    const errors: unknown[] = [];
    let timer: Timer | undefined;
    let isWon = false;
    const startNext = (): void => {
      timer?.cancel();
      if (isWon || started.length === candidates.length) return;
      const own = childOf(signal);
      const candidate = candidates[started.push(own) - 1] as Candidate;
      if (started.length < candidates.length) timer = clock.timer(HEAD_START_MS, startNext);
      attempt(candidate, own.signal).then((result) => {
        if (isWon) return;
        isWon = true;
        timer?.cancel();
        for (const other of started) if (other !== own) other.abort();
        resolve(result);
      }, (thrown) => {
        own.abort();
        if (errors.push(thrown) < candidates.length) return startNext();
        reject(
          new AggregateError(errors, [...new Set(errors.map(reasonOf))].slice(0, REASONS_MAX).join("; ")),
        );
      });
    };
    startNext();
  });
}
