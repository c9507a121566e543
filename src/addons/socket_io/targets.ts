/** How the sockets that a message applies to are named between servers. */
import type { BroadcastFlags, BroadcastOptions } from "../../lib/runtime/packages/socket_io_adapter.ts";

/**
 * Room names as they are sent between servers. Each name is wrapped in an object. In a plain array, JSON
 * would turn `undefined` into `null`, and an accidental `io.to(undefined)` would reach the room `null`.
 */
export type Rooms = readonly { readonly name: string }[];

/** Selects the sockets that a message applies to. An empty `rooms` list means all sockets. */
export interface Target {
  readonly rooms: Rooms;
  readonly except: Rooms;
  readonly flags: BroadcastFlags;
}

export function targetOf({ rooms, except, flags }: BroadcastOptions): Target {
  return { rooms: wrapRooms(rooms), except: wrapRooms(except ?? []), flags: flags ?? {} };
}

export function optionsOf({ rooms, except, flags }: Target): BroadcastOptions {
  return { rooms: new Set(unwrapRooms(rooms)), except: new Set(unwrapRooms(except)), flags };
}

/**
 * Replaces a room name that does not survive JSON with an empty object, which matches no room of another server.
 * Otherwise, an event for the room `NaN`, for example, would reach the room `null`. Throws for a `BigInt`.
 */
export function encodableName(name: string): string {
  return typeof name === "string" || survivesJson(name) ? name : {} as string;
}

function survivesJson(name: unknown): boolean {
  // A copy of an object is never the same room. Encoding it could also throw, if a client has nested it too deeply.
  if (typeof name === "object") return name === null;
  return JSON.parse(JSON.stringify({ name })).name === name;
}

export function wrapRooms(names: Iterable<string>): Rooms {
  return [...names].map((name) => ({ name: encodableName(name) }));
}

export function unwrapRooms(rooms: Rooms): string[] {
  return rooms.map(({ name }) => name);
}
