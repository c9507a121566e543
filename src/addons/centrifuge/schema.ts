/**
 * The messages of Centrifugo's client protocol, as far as nodes use them. Fields have their names in JSON. The numbers
 * are those of `client.proto` in github.com/centrifugal/protocol. An absent field is zero, false or empty.
 */
import type { Bytes } from "../../lib/bytes.ts";

/** Data of the application. It is text if it is known to be JSON, or if a server has published text. */
export type Payload = string | Bytes;

/** A map is kept as a list of pairs, because clients choose its keys. */
export type Pairs<Value> = readonly (readonly [string, Value])[];

export type Kind =
  | "uint"
  | "int"
  | "bool"
  | "text"
  | "payload"
  | { readonly of: Schema }
  | { readonly list: Kind }
  | { readonly map: Kind };

export interface Field {
  readonly name: string;
  readonly number: number;
  readonly kind: Kind;
}

export interface Schema {
  readonly byName: ReadonlyMap<string, Field>;
  readonly byNumber: ReadonlyMap<number, Field>;
}

/** Describes a message by the number and the kind of each field. */
export function message(
  fields: Readonly<Record<string, readonly [number, Kind]>> = {},
): { readonly of: Schema } {
  const all = Object.entries(fields).map(([name, [number, kind]]): Field => ({ name, number, kind }));
  const by = <Key>(key: (field: Field) => Key): Map<Key, Field> =>
    new Map(all.map((each) => [key(each), each]));
  return { of: { byName: by(({ name }) => name), byNumber: by(({ number }) => number) } };
}

// --- From clients ---

export interface StreamPosition {
  readonly offset?: number;
  readonly epoch?: string;
}

export interface SubscribeRequest extends StreamPosition {
  readonly channel?: string;
  readonly token?: string;
  readonly recover?: boolean;
  readonly join_leave?: boolean;
  /** A filter by tags. */
  readonly tf?: object;
  readonly flag?: number;
  /** Other than 0 for maps and shared polls. */
  readonly type?: number;
}

export interface ConnectRequest {
  readonly token?: string;
  readonly subs?: Pairs<SubscribeRequest>;
}

export interface HistoryRequest {
  readonly channel?: string;
  readonly limit?: number;
  readonly since?: StreamPosition;
  readonly reverse?: boolean;
}

interface InChannel {
  readonly channel?: string;
}

/** Without any field, it answers a ping. */
export interface Command {
  readonly id?: number;
  readonly connect?: ConnectRequest;
  readonly subscribe?: SubscribeRequest;
  readonly unsubscribe?: InChannel;
  readonly publish?: InChannel & { readonly data?: Payload; readonly type?: number };
  readonly presence?: InChannel;
  readonly presence_stats?: InChannel;
  readonly history?: HistoryRequest;
  readonly ping?: object;
  readonly send?: { readonly data?: Payload };
  readonly rpc?: { readonly data?: Payload; readonly method?: string };
  readonly refresh?: { readonly token?: string };
  readonly sub_refresh?: InChannel & { readonly token?: string };
}

/** The commands of a client without a WebSocket. */
export interface Emulation {
  readonly node?: string;
  readonly session?: string;
  readonly data?: Payload;
}

const EMPTY = message();
const IN_CHANNEL = message({ channel: [1, "text"] });
const SUBSCRIBE = message({
  channel: [1, "text"],
  token: [2, "text"],
  recover: [3, "bool"],
  epoch: [6, "text"],
  offset: [7, "uint"],
  join_leave: [11, "bool"],
  tf: [13, EMPTY],
  flag: [14, "uint"],
  type: [15, "int"],
});

export const HISTORY_REQUEST: { readonly of: Schema } = message({
  channel: [1, "text"],
  limit: [7, "int"],
  since: [8, message({ offset: [1, "uint"], epoch: [2, "text"] })],
  reverse: [9, "bool"],
});

export const COMMAND: Schema = message({
  id: [1, "uint"],
  connect: [4, message({ token: [1, "text"], subs: [3, { map: SUBSCRIBE }] })],
  subscribe: [5, SUBSCRIBE],
  unsubscribe: [6, IN_CHANNEL],
  publish: [7, message({ channel: [1, "text"], data: [2, "payload"], type: [3, "int"] })],
  presence: [8, IN_CHANNEL],
  presence_stats: [9, IN_CHANNEL],
  history: [10, HISTORY_REQUEST],
  ping: [11, EMPTY],
  send: [12, message({ data: [1, "payload"] })],
  rpc: [13, message({ data: [1, "payload"], method: [2, "text"] })],
  refresh: [14, message({ token: [1, "text"] })],
  sub_refresh: [15, message({ channel: [1, "text"], token: [2, "text"] })],
}).of;

export const EMULATION: Schema =
  message({ node: [1, "text"], session: [2, "text"], data: [3, "payload"] }).of;

// --- To clients ---

export interface Failure {
  readonly code: number;
  readonly message: string;
  /** Whether the client tries again. */
  readonly temporary?: boolean;
}

export interface ClientInfo {
  readonly user: string;
  readonly client: string;
  readonly conn_info?: Payload | undefined;
  readonly chan_info?: Payload | undefined;
}

export interface Publication {
  readonly data: Payload;
  readonly info?: ClientInfo | undefined;
  readonly offset?: number | undefined;
}

/** `ttl` says after how many seconds the client must bring a new token. */
export interface Lifetime {
  readonly expires?: boolean;
  readonly ttl?: number;
}

export interface SubscribeResult extends StreamPosition, Lifetime {
  readonly recoverable?: boolean;
  readonly positioned?: boolean;
  readonly was_recovering?: boolean;
  readonly recovered?: boolean;
  readonly publications?: readonly Publication[];
}

export interface HistoryResult extends StreamPosition {
  readonly publications: readonly Publication[];
}

/** Where a client without a WebSocket sends its commands. */
export interface SessionAddress {
  readonly node: string;
  readonly session: string;
}

interface Ending {
  readonly code: number;
  readonly reason: string;
}

export interface Push {
  readonly channel?: string;
  readonly pub?: Publication;
  readonly join?: { readonly info: ClientInfo };
  readonly leave?: { readonly info: ClientInfo };
  readonly unsubscribe?: Ending;
  readonly message?: { readonly data: Payload };
  readonly subscribe?: SubscribeResult;
  readonly disconnect?: Ending;
}

/** Without any field, it is a ping. */
export interface Reply {
  readonly id?: number;
  readonly error?: Failure;
  readonly push?: Push;
  readonly connect?: Lifetime & Partial<SessionAddress> & {
    readonly client: string;
    readonly version: string;
    readonly subs: Pairs<SubscribeResult>;
    readonly ping: number;
    readonly pong: boolean;
  };
  readonly subscribe?: SubscribeResult;
  readonly unsubscribe?: object;
  readonly publish?: object;
  readonly presence?: { readonly presence: Pairs<ClientInfo> };
  readonly presence_stats?: { readonly num_clients: number; readonly num_users: number };
  readonly history?: HistoryResult;
  readonly ping?: object;
  readonly rpc?: { readonly data: Payload };
  readonly refresh?: Lifetime & { readonly client: string; readonly version: string };
  readonly sub_refresh?: Lifetime;
}

const INFO = message({
  user: [1, "text"],
  client: [2, "text"],
  conn_info: [3, "payload"],
  chan_info: [4, "payload"],
});
const PUBLICATION = message({ data: [4, "payload"], info: [5, INFO], offset: [6, "uint"] });
const SUBSCRIBED = message({
  expires: [1, "bool"],
  ttl: [2, "uint"],
  recoverable: [3, "bool"],
  epoch: [6, "text"],
  publications: [7, { list: PUBLICATION }],
  recovered: [8, "bool"],
  offset: [9, "uint"],
  positioned: [10, "bool"],
  was_recovering: [12, "bool"],
});
const PUSH = message({
  channel: [2, "text"],
  pub: [4, PUBLICATION],
  join: [5, message({ info: [1, INFO] })],
  leave: [6, message({ info: [1, INFO] })],
  unsubscribe: [7, message({ code: [2, "uint"], reason: [3, "text"] })],
  message: [8, message({ data: [1, "payload"] })],
  subscribe: [
    9,
    message({ recoverable: [1, "bool"], epoch: [4, "text"], offset: [5, "uint"], positioned: [6, "bool"] }),
  ],
  disconnect: [11, message({ code: [1, "uint"], reason: [2, "text"] })],
});

export const FAILURE: Kind = message({ code: [1, "uint"], message: [2, "text"], temporary: [3, "bool"] });
export const PRESENCE: Kind = message({ presence: [1, { map: INFO }] });
export const PRESENCE_STATS: Kind = message({ num_clients: [1, "uint"], num_users: [2, "uint"] });
export const HISTORY: Kind = message({
  publications: [1, { list: PUBLICATION }],
  epoch: [2, "text"],
  offset: [3, "uint"],
});

export const REPLY: Schema = message({
  id: [1, "uint"],
  error: [2, FAILURE],
  push: [4, PUSH],
  connect: [
    5,
    message({
      client: [1, "text"],
      version: [2, "text"],
      expires: [3, "bool"],
      ttl: [4, "uint"],
      subs: [6, { map: SUBSCRIBED }],
      ping: [7, "uint"],
      pong: [8, "bool"],
      session: [9, "text"],
      node: [10, "text"],
    }),
  ],
  subscribe: [6, SUBSCRIBED],
  unsubscribe: [7, EMPTY],
  publish: [8, EMPTY],
  presence: [9, PRESENCE],
  presence_stats: [10, PRESENCE_STATS],
  history: [11, HISTORY],
  ping: [12, EMPTY],
  rpc: [13, message({ data: [1, "payload"] })],
  refresh: [
    14,
    message({ client: [1, "text"], version: [2, "text"], expires: [3, "bool"], ttl: [4, "uint"] }),
  ],
  sub_refresh: [15, message({ expires: [1, "bool"], ttl: [2, "uint"] })],
}).of;
