/** What the processes of this benchmark agree on. */

export const HOST = "127.0.0.1";
/** `engine` has its links over Redis, and `engine-direct` lists the nodes. */
export const KINDS = ["mesh", "engine", "engine-direct", "socket.io"] as const;
export type Kind = typeof KINDS[number];

export interface Order {
  readonly kind: Kind;
  readonly port: number;
  /** Of all servers, including this one. */
  readonly ports: readonly number[];
  readonly redisUrl: string;
}

/** The numbers from `from` to `to` - 1. */
export interface Range {
  readonly from: number;
  readonly to: number;
}

export const PRESENCE_ROOM_SIZE = 10;

export const listsNodes = (kind: Kind): boolean => kind === "mesh" || kind === "engine-direct";

/** A message begins with the name of its room and a space. */
export const roomOf = (text: string): string => text.slice(0, text.indexOf(" "));
