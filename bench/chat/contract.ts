/** The scenarios of the chat race, and what its processes tell each other. */

export interface Scenario {
  readonly clients: number;
  /** The clients are divided equally among the rooms, and each room has clients on both servers. */
  readonly rooms: number;
  /** How many publications are under way at a time. */
  readonly window: number;
  /** If given, the clients publish this often, instead of as fast as the window allows. */
  readonly perSecond?: number;
  /** Default `MESSAGE_BYTES`. */
  readonly messageBytes?: number;
  /** Whether Flotilla's clients speak the protocol of the SDK, in which each publication gets a reply. */
  readonly sdk?: boolean;
}

export type ScenarioName = "big" | "small" | "calm" | "pairs" | "long" | "sdk" | "steady";

export const SCENARIOS: Readonly<Record<ScenarioName, Scenario>> = {
  /** A live event: everybody is in one room. */
  big: { clients: 1_000, rooms: 1, window: 64 },
  /** A messenger: rooms of ten. */
  small: { clients: 2_000, rooms: 200, window: 512 },
  /** The latency when nothing waits. */
  calm: { clients: 100, rooms: 1, window: 1 },
  /** Private conversations. */
  pairs: { clients: 2_000, rooms: 1_000, window: 512 },
  /** Documents instead of lines. */
  long: { clients: 1_000, rooms: 10, window: 64, messageBytes: 4_000 },
  /** `small`, as applications with the SDK run it. */
  sdk: { clients: 2_000, rooms: 200, window: 512, sdk: true },
  /** The processor time and the latency at a load that every server can carry. */
  steady: { clients: 100, rooms: 1, window: 64, perSecond: 400 },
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
export type Protocol = "plain" | "sdk" | "centrifuge-json" | "centrifuge-protobuf" | "socket.io" | "nats";

export interface ServerOrder {
  readonly kind: "flotilla" | "socket.io" | "socket.io+streams" | "bun+redis";
  /** The port of a Flotilla node. The other kinds choose their own. */
  readonly port: number;
  /** The URLs of all Flotilla nodes, or the URL of Redis. */
  readonly urls: readonly string[];
  /** For Flotilla: if given, the rooms have a history in this `logs.store`. */
  readonly store?: string | undefined;
  /** For Flotilla: the option `compress`. */
  readonly compress?: boolean | undefined;
  /** For Flotilla: whether a consumer takes all messages, and the events of all members. */
  readonly consumes?: boolean | undefined;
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

export const API_TOKEN = "the-token-of-the-backend-in-the-chat-race";
