/** How each hook follows its part of the client. */
import type {
  ClientClose,
  ClientLogEntry,
  Deletion,
  FlotillaError,
  Member,
  MessageInfo,
  Subscription,
} from "../../client/mod.ts";
import type { Channel } from "../../client/channel.ts";
import { IS_DEFAULT_LAST } from "../../client/mistakes.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { systemClock, type Timer } from "../../lib/clock.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { countOf } from "../../lib/offset.ts";
import { deletionsIn, HISTORY_LAST_DEFAULT, outranks } from "../../protocol/values.ts";
import type { ChannelMessage, ChannelState, ConnectionState, LogState, PresenceState } from "./contract.ts";
import { continueAfter, type Initial, type Missed } from "./initial.ts";
import { OwnMessages } from "./own_messages.ts";
import { Refusal } from "./refusal.ts";
import type { Follow } from "./session.ts";

/** The pause after the members could not be loaded, in ms. */
const RETRY_MS = 2_000;

/** A page of history with so many characters may have been cut at its limit of 1 MiB. */
const FULL_PAGE = 131_072;

export const CONNECTING: ConnectionState = {
  status: "connecting",
  client: null,
  userId: null,
  close: null,
  error: null,
};
export const SIGNED_OUT: ConnectionState = { ...CONNECTING, status: "closed" };
export const NO_MESSAGES: ChannelState = {
  status: "loading",
  error: null,
  messages: [],
  hasGap: false,
  clearGap() {},
  hasEarlier: false,
  loadEarlier: () => Promise.resolve(),
};
export const NO_USERS: PresenceState = { status: "loading", error: null, users: [] };
export const NO_ENTRIES: LogState = { status: "loading", error: null, entries: [], text: "" };

export const followConnection: Follow<ConnectionState> = (client, changed) => {
  let close: ClientClose | null = null;
  const stops = (["connect", "disconnect", "reconnect"] as const).map((event) =>
    client.on(event, () => changed())
  );
  const refusal = Refusal.of(client);
  stops.push(refusal.watch(changed));
  void client.closed.then((how) => (close = how, changed()));
  changed();
  return {
    state() {
      const waiting = client.nodeId === "" ? "connecting" : "reconnecting";
      const status = close !== null ? "closed" : client.connected ? "connected" : waiting;
      return { status, client, userId: client.userId, close, error: refusal.error };
    },
    stop: () => stops.forEach((stop) => stop()),
  };
};

export function followChannel(
  name: string,
  last: number | undefined,
  keep: number,
  { isOptimistic = false, initial }: { isOptimistic?: boolean; initial?: Initial | undefined } = {},
): Follow<ChannelState> {
  const pageSize = last ?? HISTORY_LAST_DEFAULT;
  const pageEnd = initial?.messages.at(-1)?.offset ?? "";
  return (client, changed) => {
    const own = isOptimistic ? OwnMessages.of(client, name) : undefined,
      unwatch = own?.watch((sent) => (sent && kept > 0 && messages.push(sent), changed()));
    let messages: ChannelMessage[] = [...initial?.messages ?? []],
      state = NO_MESSAGES,
      count = 0,
      kept = keep;
    /** The list, until the subscription has caught up. */
    let shown = initial?.messages;
    const channel = client.channel(name) as Channel;
    /** Set while the list waits for what has followed the `initial` page. */
    let continuation = initial && continueAfter(initial.position, channel);
    let loading: Promise<void> | undefined;
    /** The deletions since the page that is loading was asked for. */
    let deletions: Deletion[] = [];
    const update = (
      change: Partial<ChannelState>,
    ): void => (state = { ...state, ...change }, changed(change.error ?? undefined));
    const loadEarlier = async (): Promise<void> => {
      const before = messages[0]?.offset;
      deletions = [];
      const page = await subscription.channel.history({ last: pageSize || undefined, before });
      // The first message may have been dropped meanwhile, and the page would then leave a hole.
      if (messages[0]?.offset !== before) return;
      kept += page.length;
      messages = [...page.map((message) => ({ ...message, key: message.offset })), ...messages];
      messages = deletions.reduce(without, messages);
      update({ hasEarlier: page.length > 0 });
    };
    const becomeReady = (mayHaveEarlier: boolean, hasGap: boolean): void => {
      const first = messages[0]?.offset;
      shown = undefined;
      update({
        status: "ready",
        hasGap: state.hasGap || hasGap,
        hasEarlier: state.hasEarlier || (mayHaveEarlier && first !== undefined && countOf(first) > 1),
        clearGap: () => update({ hasGap: false }),
        loadEarlier: () => loading ??= loadEarlier().finally(() => loading = undefined),
      });
    };
    const subscribed = (asked: number): void => {
      const isFull = messages.length >= asked;
      const mayBeCut = isFull || messages.reduce((sum, { data }) => sum + data.length, 0) > FULL_PAGE;
      // A page that could not be continued is a gap, unless a full list would have dropped the missing messages by now.
      becomeReady(mayBeCut, !isFull && (initial?.messages.length ?? 0) > 0);
    };
    const join = (missed: Missed | undefined): void => {
      if (continuation === undefined || state.status !== "loading") return;
      continuation = undefined;
      if (missed === undefined) {
        // Messages of the page may have been deleted in the gap, so the list begins anew.
        subscription.close();
        messages = [];
        state = NO_MESSAGES;
        subscription = subscribe(keep);
        return;
      }
      const listed = new Set(messages.map(({ offset }) => offset));
      // A list that has overflowed no longer adjoins the page.
      const oldest = state.hasEarlier ? messages[0]?.offset ?? "" : "";
      for (const entry of missed) {
        if (entry.isNotice) deletions.push(...deletionsIn(entry));
        else if (!listed.has(entry.offset) && entry.offset > oldest) {
          messages.push({ ...entry, key: entry.offset });
        }
      }
      const list = deletions.reduce(without, messages).sort(byOffset);
      messages = list.slice(Math.max(list.length - kept, 0));
      const isCleared = deletions.some(({ cleared }) => cleared);
      becomeReady(list.length > kept || (!isCleared && (initial?.messages.length ?? 0) > 0), false);
    };
    const subscribe = (asked: number): Subscription => {
      let hasBegun = false;
      const made = client.subscribe(name, {
        last: Math.min(asked, TIMER_MS_MAX),
        ...(!last || initial) && { [IS_DEFAULT_LAST]: true },
        onMessage(data, info) {
          if (kept === 0 || info.ephemeral) return;
          // The client's node may be behind the one that has rendered the page.
          if (asked === 0 && info.offset !== undefined && info.offset <= pageEnd) return;
          const key = own?.keyOf(data, info);
          messages.push({
            ...info,
            data,
            key: key ?? info.offset ?? `${count++}`,
            ...key && { status: "sent" },
          });
          if (messages.length > kept) {
            state = { ...state, hasEarlier: messages.shift()?.offset !== undefined };
          }
          if (state.status === "ready") changed();
        },
        onDeleted(deletion) {
          if (loading !== undefined || continuation !== undefined) deletions.push(deletion);
          messages = without(messages, deletion);
          shown &&= without(shown, deletion);
          if (state.status === "ready") update(deletion.cleared ? { hasEarlier: false } : {});
        },
        onSubscribed({ recovered }) {
          if (hasBegun && !recovered) update({ hasGap: true });
          if (hasBegun) return;
          hasBegun = true;
          if (continuation === undefined) subscribed(asked);
          else void continuation.missed().then(join);
        },
        onRemoved: (error) => update({ status: "failed", error }),
      });
      made.ready.catch((error) => made === subscription && update({ status: "failed", error }));
      return made;
    };
    let subscription = subscribe(initial ? 0 : Math.min(pageSize, keep));
    if (own?.after().length) changed();
    return {
      state() {
        const list = shown ?? messages;
        return { ...state, messages: [...list, ...own?.after(list.at(-1)?.offset) ?? []] };
      },
      stop() {
        unwatch?.();
        continuation?.stop();
        continuation = undefined;
        subscription.close();
      },
    };
  };
}

/** Messages without an offset stay behind the others, in their order. */
function byOffset({ offset: one = "~" }: ChannelMessage, { offset: other = "~" }: ChannelMessage): number {
  return one < other ? -1 : one > other ? 1 : 0;
}

interface ValueState {
  readonly status: "ready" | "failed";
  readonly data?: string | Bytes;
}

/** Follows the value of a channel with `latest`. A refusal takes the value away, and has no other place than the log. */
export function followValue(name: string): Follow<ValueState> {
  return (client, changed) => {
    let state: ValueState = { status: "ready" };
    const subscription = client.subscribe(name, {
      onMessage(data, { ephemeral }) {
        if (ephemeral) return;
        state = { status: "ready", data };
        changed();
      },
      onDeleted() {
        state = { status: "ready" };
        changed();
      },
      onRemoved(error) {
        client.logger.warn("a subscription has ended", { channel: name, reason: error.message });
        state = { status: "failed" };
        changed(error);
      },
    });
    return { state: () => state, stop: () => subscription.close() };
  };
}

/** Has no state of its own, and only calls `onMessage`. */
export function followMessages(
  name: string,
  onMessage: (data: string | Bytes, info: MessageInfo) => void,
): Follow<{ readonly status: string }> {
  return (client, changed) => {
    const subscription = client.subscribe(name, { onMessage, onRemoved: changed });
    return { state: () => ({ status: "ready" }), stop: () => subscription.close() };
  };
}

export function without<Message extends MessageInfo>(messages: Message[], deletion: Deletion): Message[] {
  return messages.filter(({ offset = "" }) =>
    deletion.cleared ? offset > deletion.offset : offset !== deletion.offset
  );
}

export function followPresence(name: string): Follow<PresenceState> {
  return (client, changed) => {
    let users = new Map<string, PresenceState["users"][number]>(), state = NO_USERS, loads = 0;
    let retry: Timer | undefined;
    /** The members that have come in an event, which is newer than a list that was loading. */
    const told = new WeakSet<Member>();
    const add = (member: Member, states = member.states ?? [member.state ?? null]): unknown =>
      users.set(keyOf(member), { ...member, key: keyOf(member), states });
    const end = (): void => (loads++, retry?.cancel());
    const fail = (error: FlotillaError): void => {
      end();
      users.clear();
      state = { ...state, status: "failed", error };
      changed(error);
    };
    const load = (): void => {
      end();
      const own = loads;
      subscription.channel.members().then((members) => {
        if (own !== loads) return;
        users = new Map();
        const pagesByUser = new Map<string, Member[]>();
        for (const page of members.sort((one, other) => one.joinedAt - other.joinedAt)) {
          const pages = pagesByUser.get(keyOf(page));
          if (pages === undefined) pagesByUser.set(keyOf(page), [page]);
          else pages.push(page);
        }
        for (const pages of pagesByUser.values()) {
          const shown = pages.reduce((one, other) => outranks(one, other) ? one : other);
          add(shown, told.has(shown) ? undefined : statesOf(pages));
        }
        state = { ...state, status: "ready" };
        changed();
      }, (error: FlotillaError) => {
        if (own !== loads) return;
        if (error.code === "unauthorized" || error.code === "too-large") fail(error);
        // Without a connection, the next subscription loads the list.
        else if (client.connected) retry = systemClock.timer(RETRY_MS, load);
      });
    };
    const subscription: Subscription = client.subscribe(name, {
      onJoin: (member) => (add(member), changed()),
      onUpdate: (member) => (told.add(member), add(member), changed()),
      onLeave: (member) => (users.delete(keyOf(member)), changed()),
      onSubscribed: load,
      onRemoved: fail,
    });
    subscription.ready.catch(fail);
    return {
      state: () => state.status === "ready" ? { ...state, users: [...users.values()] } : state,
      stop: () => (end(), subscription.close()),
    };
  };
}

function statesOf(pages: readonly Member[]): unknown[] {
  return [...new Map(pages.map(({ state = null }) => [JSON.stringify(state), state])).values()];
}

function keyOf({ userId, connectionId }: Member): string {
  return userId === null ? `connection:${connectionId}` : `user:${userId}`;
}

export function followLog(name: string): Follow<LogState> {
  return (client, changed) => {
    const entries: ClientLogEntry[] = [], reader = client.log(name).read().getReader();
    let status: LogState["status"] = "loading", error: FlotillaError | null = null, text = "";
    const read = async (): Promise<void> => {
      for (let next = await reader.read(); !next.done; next = await reader.read()) {
        entries.push(next.value);
        if (typeof next.value.data === "string") text += next.value.data;
        status = "open";
        changed();
      }
      status = "closed";
    };
    void read().catch((thrown) => [status, error] = ["failed", thrown]).then(() =>
      changed(error ?? undefined)
    );
    return {
      state: () => ({ status, error, text, entries: [...entries] }),
      stop: () => void reader.cancel().catch(() => {}),
    };
  };
}
