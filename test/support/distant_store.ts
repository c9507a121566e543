/** Counts the round trips for which something waits, in virtual time. */
import { sleep } from "../../src/lib/clock.ts";

/** Far longer than all else that such a test waits for. */
const TRIP_MS = 400;

/**
 * Runs `work` while each call to the logs and leases of `cluster` takes a round trip. As in Redis, the calls for one log
 * run in order. Resolves with the number of round trips that `work` has taken.
 */
export async function roundTripsOf(cluster, work) {
  const { state, node: { clock, logs: { store } } } = cluster;
  const { read, write } = store;
  const { acquireLease } = state;
  const latest = new Map();
  const distant = (owner, call) => (name, ...rest) => {
    const arrived = Promise.allSettled([sleep(clock, TRIP_MS), latest.get(name)]);
    latest.set(name, arrived.then(() => call.call(owner, name, ...rest)));
    return latest.get(name);
  };
  Object.assign(store, { read: distant(store, read), write: distant(store, write) });
  state.acquireLease = async (name, options) => {
    const lease = await distant(state, acquireLease)(name, options);
    return lease && { release: () => distant(lease, lease.release)(name) };
  };
  const start = clock.now();
  await work();
  Object.assign(store, { read, write });
  state.acquireLease = acquireLease;
  return Math.floor((clock.now() - start) / TRIP_MS);
}
