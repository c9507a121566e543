/** The floors: a raw job of `floor_server.ts`, asked for in the way in which its row asks a node. */
import { Arrivals } from "./arrivals.ts";
import { textOf } from "./contract.ts";
import type { Job } from "./floor_server.ts";
import type { Join } from "./members.ts";
import { inRoom, toRooms } from "./rooms.ts";
import { byServer, filled, type Floor, LANES, type SetUp } from "./row.ts";

type Way = "socket" | "HTTP" | "server";

/** A message that reaches the members of a room through Redis. `width` is the number of a server's rooms. */
export function relay(way: Way, job: Job, bytes: number, members = 2, width = LANES): Floor {
  const join: Join = async (site, at, name, hear) => {
    const { promise, resolve } = Promise.withResolvers<void>();
    const heard = (text: string): void => text === "subscribed" ? resolve() : hear(text);
    const socket = await site.socket(site.url(at, `/?room=${name}`), heard);
    await promise;
    return (text) => socket.send(`${job} ${name} ${text}`);
  };
  const room = { join, prefix: "room:", bytes, members };
  const setUp = {
    socket: inRoom(room),
    HTTP: inRoom(room, (site, name, text) => site.http("POST", "/", `${job} ${name} ${text}`)),
    server: toRooms(room, job, width),
  }[way];
  return { name: `${way}, ${job} to ${members}`, setUp };
}

/** A job with a reply. A read finds `entries` of `bytes` each. `width` is the number of a server's calls at once. */
export function raw(way: Way, job: Job, bytes: number, entries = 0, width = LANES): Floor {
  const prepare = filled("key:", job === "GET" ? "SET" : "XADD", bytes, entries);
  const name = `${way}, ${job}`;
  if (way === "server") return { name, setUp: byServer(job, bytes, prepare, width) };
  const setUp: SetUp = async (site) => {
    const order = `${job} ${await prepare(site)} ${entries > 0 ? "" : textOf(bytes)}`;
    const replies = new Arrivals();
    const hear = (reply: string): void => replies.add(reply.length >= entries * bytes ? 1 : 0);
    if (way === "HTTP") return () => replies.after(site.http("POST", "/", order).then(hear));
    const socket = await site.socket(site.url(0), hear);
    return () => replies.after(socket.send(order));
  };
  return { name, setUp };
}
