/** This node's copy of the map in Redis, which answers all reads and feeds the watches. */
import type { StateChange } from "../../../raft/contract.ts";
import type { MapCopy } from "../../../raft/map/replicated_map.ts";
import { Watches } from "../../../raft/map/watches.ts";
import { type Change, KeyValues, type StoredValue } from "../../../raft/state/key_values.ts";
import type { RemoteState } from "./remote.ts";

class Copy extends KeyValues implements MapCopy {
  readonly clusterId: string;
  readonly #remote: RemoteState;

  constructor(clusterId: string, remote: RemoteState) {
    super();
    this.clusterId = clusterId;
    this.#remote = remote;
  }

  get isRestoring(): boolean {
    return this.#remote.head?.isRestoring === true;
  }

  get lastToken(): number {
    return this.#remote.head?.token ?? 0;
  }

  override changesFrom(before: KeyValues = new KeyValues()): Generator<Change> {
    return super.changesFrom(before);
  }
}

export class Mirror {
  readonly watches: Watches<Copy>;
  /** Undefined until the map has been read. */
  member: { readonly state: Copy } | undefined;
  readonly #remote: RemoteState;
  /** Never rejects. */
  #running: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;

  constructor(remote: RemoteState, listener: (change: StateChange) => void) {
    this.#remote = remote;
    this.watches = new Watches(listener);
  }

  get revision(): number {
    return this.member?.state.revision ?? 0;
  }

  /** Resolves when the copy has all that was written before this call. Concurrent calls share their reads. */
  update(): Promise<void> {
    this.#next ??= this.#running.then(() => {
      const caughtUp = this.#catchUp();
      this.#next = undefined;
      this.#running = caughtUp.catch(() => {});
      return caughtUp;
    });
    return this.#next;
  }

  /** Applies `change` if it is the next one. */
  apply({ revision, key, value }: { revision: number; key: string; value: Uint8Array | null }): void {
    const copy = this.member?.state;
    if (copy?.revision !== revision - 1) return;
    this.watches.changed((value === null ? copy.delete(key) : copy.set(key, value)) as Change);
    this.watches.wake();
  }

  async #catchUp(): Promise<void> {
    for (let goal = Infinity; this.revision < goal;) {
      const page = this.member && await this.#remote.changes(this.revision);
      if (page === undefined || page.isCompacted) {
        if (await this.#load()) return;
      } else {
        goal = Math.min(goal, page.head.revision);
        for (const change of page.items) this.apply(change);
      }
    }
  }

  /** Scans all keys, and replays the changes since the first page. Returns false if these are no longer kept. */
  async #load(): Promise<boolean> {
    const values = new Map<string, StoredValue & { key: string }>();
    const note = ({ key, value, revision }: Change): unknown =>
      value === null ? values.delete(key) : values.set(key, { key, value: new Uint8Array(value), revision });
    let page = await this.#remote.scan("0"), { revision } = page.head;
    page.items.forEach(note);
    while (page.cursor !== "0") {
      page = await this.#remote.scan(page.cursor);
      page.items.forEach(note);
    }
    while (revision < page.head.revision) {
      const { items, isCompacted } = await this.#remote.changes(revision);
      if (isCompacted) return false;
      items.forEach(note);
      revision += items.length;
    }
    const state = new Copy(page.head.id, this.#remote);
    state.restore(revision, [...values.values()].sort((one, other) => one.revision - other.revision));
    if (this.member === undefined) this.watches.origin = revision;
    this.member = { state };
    this.watches.restored(state);
    this.watches.wake();
    return true;
  }
}
