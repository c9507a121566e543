/** What a provider gives to the hooks below it. Knows nothing of React, and does nothing until an effect uses it. */
import { createClient, type FlotillaClient, FlotillaError, type Unsubscribe } from "../client/mod.ts";
import { systemClock, type Timer } from "../lib/clock.ts";
import { USER_CHANGED } from "../net/close_codes.ts";
import type { FlotillaProviderProps } from "./contract.ts";
import { OwnMessages } from "./own_messages.ts";

/** Follows something on the client, and calls `changed` after each change, with the error if it has failed. `stop` ends that. */
export type Follow<State> = (
  client: FlotillaClient,
  changed: (error?: FlotillaError) => void,
) => { readonly state: () => State; readonly stop: () => void };

/** A value for `useSyncExternalStore()`. */
export interface Store<State> {
  readonly subscribe: (listener: () => void) => Unsubscribe;
  readonly snapshot: () => State;
}

/** Counts users. An effect that runs again in the same commit, as under StrictMode, does not stop what it had started. */
function counted(start: () => Unsubscribe): () => Unsubscribe {
  let users = 0, stop: Unsubscribe | undefined;
  return () => {
    stop ??= start();
    users++;
    return () => {
      users--;
      queueMicrotask(() => {
        if (users > 0) return;
        stop?.();
        stop = undefined;
      });
    };
  };
}

/** Makes the provider use another session. */
type Replace = (session: Session, isOtherUser: boolean) => void;

/** One user's client, and what the components share. */
export class Session {
  /** The latest ones for this user. */
  props: FlotillaProviderProps;
  readonly #userId: FlotillaProviderProps["userId"];
  readonly #replace: Replace;
  /** The client that has ended before this session's, and may have left unsent messages. */
  #earlier: FlotillaClient | undefined;
  #hasEnded = false;
  #own: FlotillaClient | undefined;
  #isClosed = false;
  readonly #stores = new Map<string, Store<unknown>>();

  /** Keeps the client open until the returned function is called. */
  readonly hold: () => Unsubscribe = counted(() => {
    if (this.#isClosed) [this.#own, this.#isClosed] = [undefined, false];
    if (!this.isSignedOut) void this.client;
    return () => {
      this.#isClosed = true;
      this.#own?.close();
    };
  });

  readonly reconnect = (): void => {
    if (this.isSignedOut) return;
    if (!this.#hasEnded) return this.client.reconnect();
    const next = new Session(this.props, this.client.userId, this.#replace);
    next.#earlier = this.client;
    this.#replace(next, false);
  };

  /** With a `userId`, the session serves nobody else. */
  constructor(props: FlotillaProviderProps, userId: FlotillaProviderProps["userId"], replace: Replace) {
    this.#userId = userId;
    this.#replace = replace;
    this.props = props;
  }

  get isSignedOut(): boolean {
    return this.props.client === null || this.props.token === null;
  }

  /** Throws `unauthorized` while nobody is signed in. */
  get client(): FlotillaClient {
    if (this.isSignedOut) {
      throw new FlotillaError("unauthorized", "there is no connection, because nobody is signed in");
    }
    return this.props.client ?? (this.#own ??= this.#connect());
  }

  #connect(): FlotillaClient {
    const { url = "/ws", options, token, tokenIn = options?.tokenIn ?? "url" } = this.props;
    const latestToken = async (): Promise<string | null | undefined> => {
      const { token } = this.props;
      return typeof token === "function" ? await token() : token;
    };
    const client = createClient([url].flat().map(socketUrlOf), {
      ...options,
      userId: this.#userId,
      ...options?.query && { query: async () => await this.props.options?.query?.() ?? {} },
      ...token && { token: typeof token === "function" ? latestToken : token, tokenIn },
    });
    this.#hasEnded = false;
    client.on("close", ({ reason }) => {
      if (client !== this.#own || this.#isClosed) return;
      if (reason === USER_CHANGED) this.#replace(new Session(this.props, null, this.#replace), true);
      else this.#hasEnded = true;
    });
    if (this.#earlier !== undefined) OwnMessages.handOver(this.#earlier, client);
    this.#earlier = undefined;
    return client;
  }

  /** Returns the store that all components with this key share. It has the state `initial` while nobody uses it. */
  store<State>(key: string, initial: State, follow: Follow<State>): Store<State> {
    const known = this.#stores.get(key);
    if (known !== undefined) return known as Store<State>;
    const listeners = new Set<() => void>();
    let state = initial;
    const use = counted(() => {
      if (this.isSignedOut) return () => {};
      const release = this.hold();
      let timer: Timer | undefined, isStopped = false;
      // A burst of messages is rendered once.
      const changed = (): void => {
        timer ??= systemClock.timer(0, () => {
          timer = undefined;
          if (isStopped) return;
          state = followed.state();
          for (const listener of [...listeners]) listener();
        });
      };
      const followed = follow(this.client, changed);
      if (!this.#stores.has(key)) this.#stores.set(key, store);
      return () => {
        [isStopped, state] = [true, initial];
        if (this.#stores.get(key) === store) this.#stores.delete(key);
        followed.stop();
        release();
      };
    });
    const store: Store<State> = {
      snapshot: () => state,
      subscribe(listener) {
        const release = use();
        listeners.add(listener);
        return () => (listeners.delete(listener), release());
      },
    };
    this.#stores.set(key, store);
    return store;
  }
}

/** Resolves a path against the page, and takes `https:` for `wss:`. */
function socketUrlOf(url: string | URL): string {
  const page = (globalThis as { location?: { href?: string } }).location?.href;
  return (String(url).startsWith("/") && page !== undefined ? new URL(url, page).href : String(url)).replace(
    /^http/,
    "ws",
  );
}
