/**
 * The nodes and guests that may have seen writes which this node has not, so that a loss check needs their reports. They
 * are this node's peers, and all that have a lease in Redis.
 */
import type { RunStep } from "./access.ts";
import { plainStep } from "./step.ts";

/** The name of the hash ends in the version of its format. */
export const WRITERS_KEY = "writers:1";
/** A lease that is older than this many milliseconds has ended. Each checkup renews it. */
const LEASE_MS = 6_000;
/** Of how many nodes that have left this node remembers that it reports for them. */
const LEFT_MAX = 1_000;

/** For a space whose second key is `WRITERS_KEY`. */
export const WRITERS_LUA = `
function steps.renew(step)
  for _, node in ipairs(step.ended) do redis.call('HDEL', OWN[2], node) end
  if step.node then redis.pcall('HSET', OWN[2], step.node, whole(now)) end
  local leases, fields = {}, redis.call('HGETALL', OWN[2])
  for at = 1, #fields, 2 do leases[fields[at]] = now - tonumber(fields[at + 1]) end
  return leases
end
`;

export class Writers {
  readonly id: string;
  hasReadLeases = false;
  readonly #run: RunStep;
  readonly #linked = new Set<string>();
  #leased = new Set<string>();
  /** Those that have gone without leaving what they have seen. They count until this node has read all stamps again. */
  readonly #vanished = new Set<string>();
  /** Those that have left what they have seen with this node. Oldest first. */
  readonly #left = new Set<string>();
  /** Those whose leases the next renewal removes. */
  readonly #ended = new Set<string>();
  #hasQuit = false;

  constructor(id: string, run: RunStep) {
    this.id = id;
    this.#run = run;
  }

  get awaited(): string[] {
    return [...new Set([...this.#linked, ...this.#leased, ...this.#vanished])];
  }

  get vanished(): string[] {
    return [...this.#vanished];
  }

  /** The nodes that have left, and that others may still await because of their leases. */
  get justLeft(): string[] {
    return [...this.#ended].filter((id) => this.#left.has(id));
  }

  hasLeft(id: string): boolean {
    return this.#left.has(id);
  }

  linked(id: string): void {
    this.#linked.add(id);
  }

  unlinked(id: string): void {
    this.#linked.delete(id);
    this.lost(id);
  }

  /** The node is gone, or out of sight. */
  lost(id: string): void {
    this.#leased.delete(id);
    if (!this.#left.has(id)) this.#vanished.add(id);
  }

  left(id: string): void {
    for (const each of [this.#linked, this.#leased, this.#vanished]) each.delete(id);
    this.#ended.add(id);
    if (this.#left.add(id).size > LEFT_MAX) this.#left.delete(this.#left.values().next().value as string);
  }

  /** This node has read all stamps since `ids` have vanished. One that still runs will take its lease again. */
  forget(ids: readonly string[]): void {
    for (const id of ids) {
      this.#vanished.delete(id);
      if (this.#linked.has(id)) continue;
      this.#leased.delete(id);
      this.#ended.add(id);
    }
  }

  /** Renews this node's lease, and reads the others. A guest trusts the nodes to look after a lease that is gone. */
  async renew(isGuest: boolean): Promise<void> {
    const ended = [...this.#ended],
      fields = { kind: "renew", node: this.#hasQuit ? undefined : this.id, ended };
    const ages = await this.#run(plainStep(undefined, fields, (answer) => answer as Record<string, number>));
    const before = this.#leased, leased = this.#leased = new Set<string>();
    this.hasReadLeases = true;
    for (const id of ended) this.#ended.delete(id);
    for (const [id, ageMs] of Object.entries(ages)) {
      if (id === this.id || this.#ended.has(id)) continue;
      if (this.#left.has(id)) this.#ended.add(id);
      else if (ageMs < LEASE_MS || isGuest) leased.add(id);
      else before.add(id);
    }
    for (const id of isGuest ? [] : before) if (!leased.has(id) && !this.#linked.has(id)) this.lost(id);
  }

  quit(): Promise<void> {
    this.#hasQuit = true;
    this.#ended.add(this.id);
    return this.renew(true);
  }
}
