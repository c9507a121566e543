/** Follows the user's inbox, and how far the user has read it on this device. */
import type { OffsetStorage } from "../../client/mod.ts";
import { isOffset } from "../../lib/offset.ts";
import type { InboxMessage, InboxState } from "./contract.ts";
import { without } from "./follow.ts";
import type { Follow } from "./session.ts";

/** The list drops its oldest messages beyond this number. */
const KEPT = 10_000;

interface Browser {
  readonly localStorage?: OffsetStorage;
  readonly document?: unknown;
  addEventListener?(type: "storage", listener: () => void): void;
  removeEventListener?(type: "storage", listener: () => void): void;
}

const browser = globalThis as Browser;

export const NO_INBOX: InboxState = {
  status: "loading",
  error: null,
  messages: [],
  unread: 0,
  markRead() {},
};

export function followInbox(given: OffsetStorage | undefined): Follow<InboxState> {
  return (client, changed) => {
    let messages: InboxMessage[] = [], read = "", isReady = false;
    /** A browser's storage throws if it is full or forbidden. The mark then lasts as long as the page. */
    const use = async (call: (storage: OffsetStorage, key: string) => unknown): Promise<unknown> => {
      try {
        const storage = given ?? (browser.document === undefined ? undefined : browser.localStorage);
        return storage && client.userId !== null && await call(storage, `flotilla.read.${client.userId}`);
      } catch {
        return undefined;
      }
    };
    const advance = (offset: unknown): void => {
      if (isOffset(offset) && offset > read) read = offset;
      if (isReady) changed();
    };
    const load = (): Promise<void> => use((storage, key) => storage.getItem(key)).then(advance);
    // A click handler may be this function itself, and pass its event.
    const markRead = (offset?: unknown): void => {
      advance(typeof offset === "string" ? offset : shown);
      void load().then(() => read && use((storage, key) => storage.setItem(key, read)));
    };
    /** The newest message that the page was given. One that has arrived since is not read yet. */
    let shown: string | undefined;
    const stop = client.listen({
      onMessage(data, info) {
        const offset = info?.offset;
        if (info === undefined || offset === undefined) return;
        if (messages.push({ ...info, offset, data, key: offset, isRead: false }) > KEPT) messages.shift();
        if (isReady) changed();
      },
      onDeleted(deletion) {
        messages = without(messages, deletion);
        if (isReady) changed();
      },
      onCaughtUp: () => void load().then(() => (isReady = true, changed())),
    });
    browser.addEventListener?.("storage", load);
    return {
      state() {
        if (!isReady) return NO_INBOX;
        messages = messages.map((each) =>
          !each.isRead && each.offset <= read ? { ...each, isRead: true } : each
        );
        shown = messages.at(-1)?.offset;
        const unread = messages.filter(({ isRead }) => !isRead).length;
        return { status: "ready", error: null, messages: [...messages], unread, markRead };
      },
      stop() {
        stop();
        browser.removeEventListener?.("storage", load);
      },
    };
  };
}
