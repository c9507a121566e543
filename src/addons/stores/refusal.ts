/** Tells the hooks why their client has no socket. The client keeps trying, so they would otherwise only seem to load. */
import { type ClientClose, type FlotillaClient, FlotillaError, type Unsubscribe } from "../../client/mod.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { Follow } from "./session.ts";

const ofClients = new WeakMap<FlotillaClient, Refusal>();

/** Lasts as long as its client, so that a later hook knows of an earlier refusal. */
export class Refusal {
  /** Why the latest attempt to connect has failed, or why a node has ended the client. */
  error: FlotillaError | null = null;
  readonly #listeners = new Set<() => void>();

  static of(client: FlotillaClient): Refusal {
    const refusal = ofClients.get(client) ?? new Refusal(client);
    ofClients.set(client, refusal);
    return refusal;
  }

  private constructor(client: FlotillaClient) {
    // The first `reconnecting` after a `disconnect` comes before any attempt.
    let hasTried = !client.connected;
    client.on("disconnect", () => hasTried = false);
    client.on("reconnecting", ({ reason }) => {
      // A browser does not reveal the status with which a node has refused the handshake.
      const hint = "the node may be away, or at one of its limits; the client tries again";
      if (hasTried) this.#set(new FlotillaError("unavailable", `${reason}; ${hint}`));
      hasTried = true;
    });
    client.on("connect", () => this.#set(null));
    client.on("reconnect", () => this.#set(null));
    void client.closed.then((close) => this.#set(close.code === CLOSE.normal ? null : errorOf(close)));
  }

  watch(changed: () => void): Unsubscribe {
    const listener = (): void => changed();
    this.#listeners.add(listener);
    if (this.error !== null) changed();
    return () => void this.#listeners.delete(listener);
  }

  #set(error: FlotillaError | null): void {
    if (error?.message === this.error?.message) return;
    this.error = error;
    for (const listener of this.#listeners) listener();
  }
}

/** Puts a refusal of the socket into a state's `error`, unless the state is complete or has a more specific error. */
export function withRefusal<State extends { readonly status: string; readonly error: FlotillaError | null }>(
  follow: Follow<State>,
): Follow<State> {
  return (client, changed) => {
    const refusal = Refusal.of(client);
    const followed = follow(client, changed);
    const unwatch = refusal.watch(changed);
    return {
      state() {
        const state = followed.state();
        const isOfSocket = state.error === null || state.error.code === "node-lost";
        const applies = refusal.error !== null && isOfSocket && state.status !== "closed";
        return applies ? { ...state, error: refusal.error } : state;
      },
      stop() {
        unwatch();
        followed.stop();
      },
    };
  };
}

export function errorOf({ code, reason }: ClientClose): FlotillaError {
  const kind = code === CLOSE.unauthorized
    ? "unauthorized"
    : code === CLOSE.notFound
    ? "not-found"
    : "closed";
  return new FlotillaError(kind, reason || `the connection has closed with ${code}`);
}
