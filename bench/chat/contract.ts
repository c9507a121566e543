/** The scenarios of the chat race, and what its processes tell each other. */

export interface Scenario {
  readonly clients: number;
  /** The clients are divided equally among the rooms, and each room has clients on both servers. */
  readonly rooms: number;
  /** How many publications are under way at a time. */
  readonly window: number;
  /** If given, the clients publish this often, instead of as fast as the window allows. */
  readonly perSecond?: number;
  /** Whether Flotilla's clients speak the protocol of the SDK, in which each publication gets a reply. */
  readonly sdk?: boolean;
  /** Whether the servers are those of `app_servers.ts`, with tokens, presence and history. */
  readonly isApp?: boolean;
}

export type ScenarioName =
  | "app"
  | "app-pairs"
  | "app-steady"
  | "big"
  | "small"
  | "calm"
  | "pairs"
  | "sdk";

export const SCENARIOS: Readonly<Record<ScenarioName, Scenario>> = {
  /** A messenger as applications build it. */
  app: { clients: 2_000, rooms: 200, window: 512, isApp: true },
  /** The same with private conversations. */
  "app-pairs": { clients: 2_000, rooms: 1_000, window: 512, isApp: true },
  /** `app` on an ordinary day, below half of two cores. The window is so wide that nobody waits for it. */
  "app-steady": { clients: 2_000, rooms: 200, window: 100_000, perSecond: 300, isApp: true },
  /** A live event: everybody is in one room. */
  big: { clients: 1_000, rooms: 1, window: 64 },
  /** A messenger: rooms of ten. */
  small: { clients: 2_000, rooms: 200, window: 512 },
  /** The latency when nothing waits. */
  calm: { clients: 100, rooms: 1, window: 1 },
  /** Private conversations. */
  pairs: { clients: 2_000, rooms: 1_000, window: 512 },
  /** `small`, as applications with the SDK run it. */
  sdk: { clients: 2_000, rooms: 200, window: 512, sdk: true },
};

export const HOST = "127.0.0.1";
export const MESSAGE_BYTES = 200;
/** Each message begins with the name of its room, which has this length. */
const ROOM_CHARS = 6;

export function roomNamed(number: number): string {
  return `r${String(number).padStart(ROOM_CHARS - 1, "0")}`;
}

export function roomOf(message: string): string {
  return message.slice(0, ROOM_CHARS);
}

/** What clients speak inside their WebSockets. */
export type Protocol =
  | "plain"
  | "sdk"
  | "sdk-app"
  | "centrifuge-2021"
  | "socket.io"
  | "socket.io-app"
  | "nats";

export interface ServerOrder {
  readonly kind: "flotilla" | "flotilla-app" | "socket.io" | "socket.io-app" | "bun+redis";
  /** The port of a Flotilla node. The other kinds choose their own. */
  readonly port: number;
  /** The URLs of all Flotilla nodes, or the URL of Redis. */
  readonly urls: readonly string[];
  /** For an app of Flotilla: `embedded`, or the URL of its `engine`. */
  readonly store?: string | undefined;
  /** For Flotilla: whether to run what `buildNodes()` has built, instead of the source. */
  readonly isBuilt?: boolean;
  /** For Socket.IO's app, whose rooms share one history: the number of rooms. */
  readonly rooms?: number;
}

export interface ClientsOrder {
  readonly protocol: Protocol;
  readonly ports: readonly number[];
  readonly scenario: Scenario;
  /** The number of the first client, if several processes have clients. Default 0. */
  readonly first?: number;
}

/** What the clients have received in a period. */
export interface Received {
  readonly deliveries: number;
  readonly ms: number;
  readonly latencyMs: { readonly p50: number; readonly p99: number };
}

/** What a room of an app keeps: a few screens of messages, for an hour. */
export const APP_HISTORY = { entries: 50, ageMs: 3_600_000 } as const;
export const NODE_SECRET = "the secret of the nodes in the chat race";
export const JWT_SECRET = "the secret with which the chat race signs its tokens";

export interface Servers {
  /** The ports to which clients connect. */
  readonly ports: readonly number[];
  /** For each server, a function that returns its processor time in milliseconds. */
  readonly cpuClocks: readonly (() => number | Promise<number>)[];
  /** The same for Redis, if the servers use one. */
  readonly redisClock?: () => number;
}
