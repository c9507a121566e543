/** Decides whether this node may take rows. One that is apart from its peers would publish to its own clients only. */

/** How long a node that was apart leaves the rows to others, while it finds its peers and their subscribers again. */
const REJOIN_MS = 2_000;
/** After so long without a check, the process may have been paused, and its peers may have given it up. */
const PAUSE_MS = 4_000;

export class Fitness {
  /** Undefined until the node is first in service, which it is only after it has found its peers. */
  #checkedAt: number | undefined;
  #fitAt = -Infinity;
  #wasInService = true;

  /** Must be called about once a second. */
  check(now: number, isInService: boolean): boolean {
    if (this.#checkedAt === undefined && !isInService) return false;
    const wasPaused = now - (this.#checkedAt ?? now) > PAUSE_MS;
    if (wasPaused || !this.#wasInService) this.#fitAt = now + REJOIN_MS;
    this.#checkedAt = now;
    this.#wasInService = isInService;
    return isInService && now >= this.#fitAt;
  }
}
