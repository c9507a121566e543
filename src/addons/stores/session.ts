/** What a provider gives to the hooks below it. Knows no framework, and does nothing until a listener uses it. */
import { createClient, type FlotillaClient, FlotillaError, type Unsubscribe } from "../../client/mod.ts";
import { MADE_WITH, type MadeWith } from "../../client/made_with.ts";
import { checkOptionNames } from "../../client/mistakes.ts";
import { USER_CHANGED } from "../../lib/net/close_codes.ts";
import { Batch, nextFrame, nextTurn } from "./batch.ts";
import type { ProviderOptions } from "./contract.ts";
import { OwnMessages } from "./own_messages.ts";

/** Follows something on the client, and calls `changed` after each change, with the error if it has failed. `stop` ends that. */
export type Follow<State> = (
  client: FlotillaClient,
  changed: (error?: FlotillaError) => void,
) => { readonly state: () => State; readonly stop: () => void };

/** What all stores with the same key follow together. */
export interface Source<State> {
  readonly key: string;
  readonly follow: Follow<State>;
  /** For a source that needs a connection of its own, in place of the session's. */
  readonly connect?: () => FlotillaClient;
  /** Whether its changes wait for the browser's next frame. */
  readonly isPaced?: boolean;
}

const PROPS = ["url", "token", "tokenIn", "userId", "user", "onUserChange", "options", "client", "children"];

interface Shared {
  /** Undefined until the first change. */
  state?: unknown;
  client?: FlotillaClient;
  readonly listeners: Set<() => void>;
  readonly use: () => Unsubscribe;
}

/** The provider needs a new session when one of these values changes. */
export function identityOf(props: ProviderOptions): unknown[] {
  const { url, token, tokenIn, user, userId = props.options?.userId ?? null, client } = props;
  return [tokenIn, String(url), typeof token === "function" || token, user, userId, client];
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
  props: ProviderOptions;
  /** The session that has taken this one's place, perhaps for the same user: see succession.ts. */
  next: Session | undefined;
  /** Set by a sign-out, and by a change of the user. */
  hasUserLeft = false;
  /** Whether a provider has used this session, and no longer does. */
  isUnmounted = false;
  /** Without one from the props, the first of the session's connections that has a user sets it. */
  #userId: ProviderOptions["userId"];
  readonly #replace: Replace;
  /** The clients that have ended before this session's has connected, and may have left unsent messages. */
  #earlier: FlotillaClient[] = [];
  #hasEnded = false;
  #own: FlotillaClient | undefined;
  #isClosed = false;
  readonly #shared = new Map<string, Shared>();
  readonly #eachTurn = new Batch(nextTurn);
  readonly #eachFrame = new Batch(nextFrame);

  /** Keeps the client open until the returned function is called. */
  readonly hold: () => Unsubscribe = counted(() => {
    if (this.#isClosed) [this.#own, this.#isClosed] = [undefined, false];
    return () => {
      this.#isClosed = true;
      this.#own?.close();
    };
  });

  /** Like `hold()`, for the provider. */
  readonly mount: () => Unsubscribe = counted(() => {
    const release = this.hold();
    this.isUnmounted = false;
    return () => {
      this.isUnmounted = true;
      release();
    };
  });

  readonly reconnect = (): void => {
    if (this.next !== undefined) return this.next.reconnect();
    if (this.isSignedOut || this.hasUserLeft || this.isUnmounted) return;
    if (!this.#hasEnded) return this.client.reconnect();
    this.#replace(new Session(this.props, this.#userId, this.#replace), false);
  };

  /** With a `userId`, the session serves nobody else. */
  constructor(props: ProviderOptions, userId: ProviderOptions["userId"], replace: Replace) {
    checkOptionNames("the provider", props, PROPS);
    this.#userId = userId;
    this.#replace = replace;
    this.props = props;
  }

  get isSignedOut(): boolean {
    return this.props.client === null || this.props.token === null;
  }

  /** Null until the props or a node have named the user. */
  get userId(): string | null {
    return this.#userId?.toString() ?? this.props.client?.userId ?? null;
  }

  /** Throws `unauthorized` while nobody is signed in. */
  get client(): FlotillaClient {
    this.#demandUser();
    return this.props.client ?? (this.#own ??= this.#connectOwn());
  }

  #demandUser(): void {
    if (!this.isSignedOut) return;
    throw new FlotillaError("unauthorized", "there is no connection, because nobody is signed in");
  }

  /** Returns a further client with the session's credentials. `change` gets each of its URLs. */
  connectBeside(change: (url: string | URL) => string | URL): FlotillaClient {
    const { client: given } = this.props;
    const madeWith = (given as { [MADE_WITH]?: MadeWith } | null | undefined)?.[MADE_WITH];
    const { url = madeWith?.urls ?? "/ws", options = madeWith?.options } = this.props;
    // These two are meant for the main connection.
    const client = this.#connect([url].flat().map(change), {
      ...options,
      onConnect: undefined,
      signal: undefined,
    });
    if (given) void Promise.race([given.closed, client.closed]).then(() => client.close());
    return client;
  }

  #connect(url: NonNullable<ProviderOptions["url"]>, options: ProviderOptions["options"]): FlotillaClient {
    const { token, tokenIn = options?.tokenIn } = this.props;
    const latestToken = async (): Promise<string | null | undefined> => {
      const { token } = this.props;
      return typeof token === "function" ? await token() : token;
    };
    const client = createClient(url, {
      ...options,
      userId: this.userId,
      ...this.props.options?.query && { query: async () => await this.props.options?.query?.() ?? {} },
      ...token && { token: typeof token === "function" ? latestToken : token, tokenIn },
    });
    const compareUsers = (): void => {
      this.#userId ??= client.userId;
      if (client.userId !== null && client.userId !== String(this.#userId)) this.#changeUser();
    };
    client.on("connect", compareUsers);
    client.on("reconnect", compareUsers);
    client.on("close", ({ reason }) => {
      if (reason === USER_CHANGED) this.#changeUser();
    });
    return client;
  }

  /** A client of the application's own would stay with its user in the next session, too. */
  #changeUser(): void {
    if (this.hasUserLeft || this.#isClosed || this.props.client) return;
    this.hasUserLeft = true;
    this.#replace(new Session(this.props, null, this.#replace), true);
  }

  #connectOwn(): FlotillaClient {
    const client = this.#connect(this.props.url ?? "/ws", this.props.options);
    this.#hasEnded = false;
    client.on("close", ({ reason }) => {
      if (client === this.#own && !this.#isClosed && reason !== USER_CHANGED) this.#hasEnded = true;
    });
    const takeOver = (): void => {
      for (const earlier of this.#earlier.splice(0)) {
        if ((earlier.userId ?? client.userId) === client.userId) OwnMessages.handOver(earlier, client);
      }
    };
    if (client.userId !== null) takeOver();
    else client.on("connect", takeOver);
    return client;
  }

  /** Takes over the optimistic messages that an earlier session has not sent, if that turns out to be the same user's. */
  inheritFrom(earlier: Session): void {
    this.#earlier = [...earlier.#earlier.splice(0), ...earlier.#own === undefined ? [] : [earlier.#own]];
  }

  /** Shows the changes that wait for the next turn at once. */
  flush(): void {
    this.#eachTurn.run();
  }

  /** Returns undefined while nobody watches the source, and until its first change. */
  stateOf<State>({ key }: Source<State>): State | undefined {
    return this.#shared.get(key)?.state as State | undefined;
  }

  /** Follows the source, unless that is done already. A listener of several sources is called once for all that change together. */
  watch(source: Source<unknown>, listener: () => void): Unsubscribe {
    const shared = this.#shared.get(source.key) ?? this.#share(source), release = shared.use();
    shared.listeners.add(listener);
    return () => (shared.listeners.delete(listener), release());
  }

  /** Keeps the source's client open until `release` is called once. Throws `unauthorized` while nobody is signed in. */
  borrow(source: Source<unknown>): { readonly client: FlotillaClient; readonly release: Unsubscribe } {
    this.#demandUser();
    const shared = this.#shared.get(source.key) ?? this.#share(source);
    const release = shared.use();
    return { client: shared.client as FlotillaClient, release };
  }

  #share({ key, follow, connect, isPaced }: Source<unknown>): Shared {
    const use = counted(() => {
      if (this.isSignedOut) return () => {};
      const own = connect?.();
      const release = own === undefined ? this.hold() : () => own.close();
      shared.client = own ?? this.client;
      let isStopped = false;
      const update = (): Iterable<() => void> => {
        if (!isStopped) shared.state = followed.state();
        return shared.listeners;
      };
      const followed = follow(shared.client, () => (isPaced ? this.#eachFrame : this.#eachTurn).add(update));
      this.#shared.set(key, shared);
      return () => {
        isStopped = true;
        this.#shared.delete(key);
        followed.stop();
        release();
      };
    });
    const shared: Shared = { listeners: new Set(), use };
    return shared;
  }
}
