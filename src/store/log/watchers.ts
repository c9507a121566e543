import { NameMap } from "../../lib/collections/name_map.ts";
import type { Unsubscribe } from "../../lib/events.ts";

interface Watched {
  readonly name: string;
  readonly listeners: Set<{ readonly changed: () => void }>;
}

/** The callers of `LogStore.watch`. They are told of changes in a microtask, once for all changes until then. */
export class Watchers {
  readonly #byName = new NameMap<Watched>();
  readonly #toggled: (name: string, isWatched: boolean) => void;
  #due = new Set<Watched>();

  /** Calls `toggled` when a log gets its first watcher, and when it loses its last. */
  constructor(toggled: (name: string, isWatched: boolean) => void = () => {}) {
    this.#toggled = toggled;
  }

  get names(): string[] {
    return this.#byName.values().map(({ name }) => name);
  }

  add(name: string, changed: () => void): Unsubscribe {
    const watched = this.#byName.get(name) ?? { name, listeners: new Set() }, listener = { changed };
    if (watched.listeners.add(listener).size === 1) {
      this.#byName.set(name, watched);
      this.#toggled(name, true);
    }
    return () => {
      if (!watched.listeners.delete(listener) || watched.listeners.size > 0) return;
      this.#byName.delete(name);
      this.#toggled(name, false);
    };
  }

  /** Undefined stands for all logs. */
  changed(name: string | undefined): void {
    const wasIdle = this.#due.size === 0;
    if (name === undefined) { for (const watched of this.#byName.values()) this.#due.add(watched); }
    else {
      const watched = this.#byName.get(name);
      if (watched !== undefined) this.#due.add(watched);
    }
    if (wasIdle && this.#due.size > 0) queueMicrotask(() => this.#tell());
  }

  #tell(): void {
    const due = this.#due;
    this.#due = new Set();
    for (const { listeners } of due) for (const { changed } of [...listeners]) changed();
  }
}
