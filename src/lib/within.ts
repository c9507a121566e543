import type { Clock } from "./clock.ts";

/**
 * Settles like `work`. If that takes more than `timeoutMs`, settles like the result of `late()` instead.
 * `work` is not cancelled. With `unref`, the deadline does not keep the process alive.
 */
export function within<Result, Late = never>(
  clock: Pick<Clock, "timer">,
  timeoutMs: number,
  work: Promise<Result>,
  late: () => Late | Promise<Late>,
  { unref = false }: { readonly unref?: boolean } = {},
): Promise<Result | Late> {
  return new Promise((resolve, reject) => {
    const timer = clock.timer(timeoutMs, () => resolve(late()));
    if (unref) timer.unref?.();
    void work.then(resolve, reject).then(() => timer.cancel());
  });
}
