/** Says from the events of the users how well they were served. Each kind of use by each user is a series of times. */

/** A series flows while it has no longer pause. */
const FLOWING_MS = 1_500;

export const seconds = (ms) => Math.round(ms / 100) / 10;

export function seriesIn(events) {
  const groups = Map.groupBy(
    events.filter(({ type }) => type === "served"),
    ({ kind, nodes }) => kind + nodes,
  );
  return [...groups.values()].map((all) => ({ ...all[0], times: all.map(({ at }) => at) }));
}

/** Returns the longest time between `from` and `to` in which one of `series` was not served. */
export function longestPauseMs(series, from, to) {
  return Math.max(
    0,
    ...series.flatMap(({ times }) =>
      [...times.filter((at) => at > from && at < to), to].map((at, index, all) =>
        at - (all[index - 1] ?? from)
      )
    ),
  );
}

/** Whether all of `series` have flowed for the `ms` before `to`. */
export function haveFlowed(series, ms, to = Date.now()) {
  return longestPauseMs(series, to - ms, to) < FLOWING_MS;
}

/** Returns the longest pause of each kind, and the same for the users who had nothing to do with the node `hit`. */
export function pausesOf(series, hit, from, to) {
  const figures = {};
  for (const [kind, all] of Map.groupBy(series, ({ kind }) => kind)) {
    figures[`${kind}PauseS`] = seconds(longestPauseMs(all, from, to));
    // Those who join or call an actor may use any node.
    if (hit === undefined || kind === "joining" || kind === "actors") continue;
    const others = all.filter(({ nodes }) => !nodes.includes(hit));
    figures[`${kind}PauseOfOthersS`] = seconds(longestPauseMs(others, from, to));
  }
  return figures;
}

/** Returns how long a confirmed publication to a history has usually taken. */
export function medianMs(events) {
  const times = events.flatMap(({ type, ms }) => type === "published" ? ms : []).sort((a, b) => a - b);
  return times[times.length >> 1];
}
