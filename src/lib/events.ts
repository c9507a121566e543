import type { Logger } from "./logger.ts";
import { describeThrown } from "./errors.ts";
import { isPromise } from "./is_promise.ts";

/** Removes the listener that was added. Does nothing when called again. */
export type Unsubscribe = () => void;

interface Entry<Event> {
  readonly listener: (event: Event, detail?: unknown) => unknown;
}

/**
 * A typed event emitter. `Events` maps each event's name to the type of its argument. An error thrown by a
 * listener is logged; the other listeners still run, and `emit()` does not throw.
 */
export class Emitter<Events extends object> {
  /** Has one entry for each call of `on()`, so a function that was added twice must be removed twice. */
  readonly #listeners = new Map<keyof Events, Set<Entry<never>>>();
  readonly #logger: Logger;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  on<Name extends keyof Events>(name: Name, listener: (event: Events[Name]) => void): Unsubscribe {
    const listeners = this.#listeners.get(name) ?? new Set();
    this.#listeners.set(name, listeners);
    const entry = { listener };
    listeners.add(entry);
    return () => {
      listeners.delete(entry);
      if (listeners.size === 0 && this.#listeners.get(name) === listeners) this.#listeners.delete(name);
    };
  }

  /** Whether the event `name` has a listener. */
  has(name: keyof Events): boolean {
    return this.#listeners.has(name);
  }

  /** Calls all listeners of `name`. Returns false when there are none. A `detail` is their second argument. */
  emit<Name extends keyof Events>(name: Name, event: Events[Name], detail?: unknown): boolean {
    const listeners = this.#listeners.get(name) as Set<Entry<Events[Name]>> | undefined;
    if (listeners === undefined || listeners.size === 0) return false;
    for (const { listener } of [...listeners]) {
      try {
        const returned = detail === undefined ? listener(event) : listener(event, detail);
        if (isPromise(returned)) returned.catch((thrown) => this.#report(name, thrown));
      } catch (thrown) {
        this.#report(name, thrown);
      }
    }
    return true;
  }

  #report(name: keyof Events, thrown: unknown): void {
    this.#logger.error("an event listener threw an error", {
      event: String(name),
      ...describeThrown(thrown),
    });
  }
}
