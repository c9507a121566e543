import { Emitter, type Unsubscribe } from "../../../lib/events.ts";
import type { Logger } from "../../../lib/logger.ts";
import { NameMap } from "../../../lib/collections/name_map.ts";
import type { PresenceEvent } from "../../../protocol/values.ts";
import type { ChannelPresence } from "../audiences.ts";
import type { Member } from "../contract.ts";
import { withParsedInfo } from "../stored_member.ts";
import type { StoredMember } from "../../../protocol/members.ts";

type Listener = (event: PresenceEvent, member: StoredMember) => void;

interface Group {
  readonly listeners: Set<Listener>;
  /** A snapshot of `listeners`. Events share it until a listener is added or removed. */
  copy: Listener[] | undefined;
  readonly unwatch: Unsubscribe;
}

/**
 * Calls the application's `join`, `leave` and `update` listeners. All listeners of a channel share one microtask for each
 * event. If each had its own, thousands of listeners would take gigabytes when a node with many members dies.
 */
export class PresenceListeners {
  readonly #logger: Logger;
  /** By channel. */
  readonly #groups = new NameMap<Group>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  on(
    name: string,
    presence: ChannelPresence,
    event: PresenceEvent,
    call: (member: Member) => void,
  ): Unsubscribe {
    // Calls the listener through an `Emitter`, which logs its exceptions and rejected promises.
    const events = new Emitter<Record<PresenceEvent, StoredMember>>(this.#logger);
    // Each listener gets its own copy of the member, because the application may change it.
    const off = events.on(event, (member) => call(withParsedInfo(member)));
    const listener: Listener = (kind, member) => void (kind === event && events.emit(event, member));
    const group: Group = this.#groups.get(name) ?? {
      listeners: new Set(),
      copy: undefined,
      unwatch: presence.watch((kind, member) => {
        const listeners = group.copy ??= [...group.listeners];
        queueMicrotask(() => listeners.forEach((each) => each(kind, member)));
      }),
    };
    this.#groups.set(name, group);
    group.listeners.add(listener);
    group.copy = undefined;
    return () => {
      off();
      group.copy = undefined;
      if (!group.listeners.delete(listener) || group.listeners.size > 0) return;
      group.unwatch();
      this.#groups.delete(name);
    };
  }
}
