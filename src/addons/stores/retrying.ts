import type { ErrorCode, FlotillaError } from "../../client/mod.ts";
import { Backoff } from "../../lib/backoff.ts";
import { systemClock, type Timer } from "../../lib/clock.ts";
import { systemJitter } from "../../lib/random.ts";
import type { Follow } from "./session.ts";

/** The average pause after a passing failure doubles from the first to the second value, in ms. */
const PAUSE_MS = 1_000;
const PAUSE_MS_MAX = 30_000;
const PASSING: readonly ErrorCode[] = ["handler-failed", "no-leader", "unavailable", "timeout"];

/**
 * Follows again after a failure: with the next credentials if it was a refusal, and after a pause if it may pass. The
 * state stays `failed` until an attempt has succeeded.
 */
export function retrying<State extends { readonly status: string }>(follow: Follow<State>): Follow<State> {
  return (client, changed) => {
    const backoff = new Backoff(systemJitter, PAUSE_MS, PAUSE_MS_MAX);
    let failure: FlotillaError | undefined, failed: State | undefined, pause: Timer | undefined;
    const begin = (): ReturnType<Follow<State>> => {
      let isOver = false;
      const attempt = follow(client, (error) => {
        if (isOver) return;
        if (error !== undefined && failure === undefined) {
          failure = error;
          if (PASSING.includes(error.code)) pause = systemClock.timer(Math.ceil(backoff.next()), again);
        }
        changed();
      });
      return { state: attempt.state, stop: () => (isOver = true, attempt.stop()) };
    };
    const again = (): void => {
      if (failure === undefined || !(failure.code === "unauthorized" || PASSING.includes(failure.code))) {
        return;
      }
      pause?.cancel();
      [failure, failed] = [undefined, current.state()];
      current.stop();
      current = begin();
    };
    let current = begin();
    const stops = [client.on("renew", again), client.on("reconnect", again)];
    return {
      state() {
        const state = current.state();
        return state.status === "loading" ? failed ?? state : state;
      },
      stop() {
        for (const stop of [...stops, current.stop]) stop();
        pause?.cancel();
      },
    };
  };
}
