/** Rooms whose members alternate between the servers. */
import { Arrivals } from "./arrivals.ts";
import { several, textOf } from "./contract.ts";
import type { Join, Send } from "./members.ts";
import { LANES, type SetUp, TIMES } from "./row.ts";
import { type CallName, fresh, type Site } from "./site.ts";

export interface RoomOrder {
  readonly join: Join;
  readonly prefix: string;
  readonly bytes: number;
  /** Default: 2. */
  readonly members?: number;
}

interface Room {
  readonly name: string;
  /** Publishes as the first member. */
  readonly send: Send;
  /** Resolves when `work` is done, and each member has `count` more messages. */
  after(work: unknown, count?: number): Promise<void>;
}

export async function openRoom(site: Site, { join, prefix, bytes, members = 2 }: RoomOrder): Promise<Room> {
  const name = fresh(prefix);
  const text = textOf(bytes);
  const arrivals = new Arrivals();
  const hear = (data: unknown): void => arrivals.add(data === text ? 1 : 0);
  const sends = await several(members, (at) => join(site, at, name, hear));
  return { name, send: sends[0] as Send, after: (work, count = 1) => arrivals.after(work, members * count) };
}

/** A member publishes, or else `post` does. */
export function inRoom(order: RoomOrder, post?: (site: Site, name: string, text: string) => unknown): SetUp {
  return async (site) => {
    const { name, send, after } = await openRoom(site, order);
    const text = textOf(order.bytes);
    return () => after(post === undefined ? send(text) : post(site, name, text));
  };
}

/** A server publishes in `width` rooms. */
export function toRooms(order: RoomOrder, call: CallName, width = LANES): SetUp {
  return async (site) => {
    const rooms = await several(width, () => openRoom(site, order));
    const names = rooms.map(({ name }) => name);
    return async () => {
      const called = site.call(call, names, order.bytes, TIMES);
      await Promise.all(rooms.map(({ after }) => after(called, TIMES)));
      return await called;
    };
  };
}
