/** Workers that compete for one lease as applications do, and the judge of their jobs. For any store and any clock. */
import { sleep } from "../../src/lib/clock.ts";
import { randomBelow } from "../../src/lib/random.ts";

export class LeaseWorkers {
  faults = [];
  /** How many jobs have begun, have ended with their lease, and were stopped by their signal. */
  counts = { begun: 0, finished: 0, told: 0 };
  #jobs = new Set();
  #lastToken = 0;

  constructor(random, ttlMs) {
    Object.assign(this, { random, ttlMs });
  }

  /** Works on `node` until it stops. `clock` is the node's own. */
  async work(node, clock) {
    const { random, ttlMs } = this;
    while (node.running) {
      await sleep(clock, 1 + randomBelow(random, ttlMs / 4));
      const renew = random.float() < 0.7;
      const lease = await node.state.acquireLease("job", { ttlMs, renew }).catch(() => undefined);
      if (lease === undefined) continue;
      await this.#run(lease, clock, random.float() < 0.15 ? 1.5 * ttlMs : ttlMs / 20);
      // The lease of a job that forgets to release it expires.
      if (renew || random.float() < 0.8) await lease.release().catch(() => {});
    }
  }

  async #run(lease, clock, ms) {
    if (lease.signal.aborted) return;
    for (const other of this.#jobs) {
      if (!other.signal.aborted) {
        this.faults.push(`the tokens ${other.token} and ${lease.token} work at once`);
      }
    }
    if (lease.token <= this.#lastToken) {
      this.faults.push(`the token ${lease.token} follows ${this.#lastToken}`);
    }
    this.#lastToken = lease.token;
    // The judge holds the signal as a job would, and does not ask the lease for it again.
    const job = { token: lease.token, signal: lease.signal };
    this.#jobs.add(job);
    this.counts.begun++;
    await sleep(clock, ms);
    this.#jobs.delete(job);
    this.counts[job.signal.aborted ? "told" : "finished"]++;
  }
}
