/** Connecting, single connections, subscriptions and presence. */
import { SignJWT } from "jose";
import { once } from "node:events";
import { WebSocket } from "ws";
import { connect } from "../../../src/client/mod.ts";
import { Arrivals } from "../arrivals.ts";
import { SECRET, several, textOf } from "../contract.ts";
import { raw, relay } from "../floors.ts";
import type { Join } from "../members.ts";
import { toRooms } from "../rooms.ts";
import { expectSame, LANES, type Row, row, type SetUp } from "../row.ts";
import { fresh } from "../site.ts";
import type { Sizes } from "../sizes.ts";

const connectPlain: SetUp = async (site) => async () => {
  const socket = new WebSocket(site.url(0));
  await once(socket, "open");
  socket.close();
  await once(socket, "close");
};

const connectWithJwt: SetUp = async (site) => async () => {
  const claims = new SignJWT({ sub: fresh("visitor"), exp: Math.floor(Date.now() / 1_000) + 3_600 });
  const token = await claims.setProtectedHeader({ alg: "HS256" }).sign(new TextEncoder().encode(SECRET));
  await (await connect(site.url(0, "/ws", "jwt"), { token })).close();
};

/** A client of the second node, whose connection and user have the room's name. */
const addressee: Join = async (site, _at, name, hear) => {
  const client = await site.client(site.url(1, `/ws?id=${name}`));
  client.on("message", hear);
  client.onRequest((data) => {
    hear(data);
    return data;
  });
  return (text) => client.send(text);
};

function request(bytes: number): SetUp {
  return async (site) => {
    const client = await site.client(site.url(0));
    return async () => expectSame(await client.request(textOf(bytes)), textOf(bytes));
  };
}

const subscribe: SetUp = async (site) => {
  const channel = (await site.client(site.url(0))).channel(fresh("room:"));
  return () => channel.subscribe().then(() => channel.unsubscribe());
};

/** A visitor changes its state, or joins and leaves, in a room whose members all watch. */
function presence(what: "state" | "visit", members: number): SetUp {
  return async (site) => {
    const name = fresh("presence:");
    const id = fresh("visitor");
    const events = new Arrivals();
    const count = ({ userId }: { userId: string | null }) => events.add(userId === id ? 1 : 0);
    await several(members, async (at) => {
      const channel = (await site.client(site.url(at))).channel(name);
      channel.on("join", count);
      channel.on("leave", count);
      channel.on("update", count);
      await channel.subscribe();
    });
    const channel = (await site.client(site.url(0, `/ws?id=${id}`))).channel(name);
    if (what === "state") {
      await events.after(channel.subscribe(), members);
      return () => events.after(channel.setState({ at: performance.now() }), members);
    }
    return async () => {
      await events.after(channel.subscribe(), members);
      expectSame((await channel.members()).length, members + 1);
      await events.after(channel.unsubscribe(), members);
    };
  };
}

export function connectionRows({ small, large, few, crowd }: Sizes): Row[] {
  const connecting = { name: "socket, connect", setUp: connectPlain };
  const one = (bytes: number) => ({ join: addressee, prefix: "reader", bytes, members: 1 });
  return [
    row("connect-plain", connectPlain, connecting, LANES),
    row("connect-sdk-jwt", connectWithJwt, connecting, LANES),
    row("subscribe-sdk", subscribe, raw("socket", "SUBSCRIBE", 0), LANES),
    row("request-sdk-small", request(small), raw("socket", "echo", small), LANES),
    row("request-sdk-large", request(large), raw("socket", "echo", large), 4),
    row("request-server", toRooms(one(small), "request"), relay("server", "PUBLISH", small, 1)),
    row("route-server", toRooms(one(small), "route"), relay("server", "PUBLISH", small, 1)),
    row("inbox-server", toRooms(one(small), "inbox"), relay("server", "XADD+PUBLISH", small, 1)),
    row("presence-visit-small", presence("visit", few), relay("socket", "PUBLISH", small, few)),
    row("presence-visit-crowd", presence("visit", crowd), relay("socket", "PUBLISH", small, crowd)),
    row("presence-state", presence("state", few), relay("socket", "PUBLISH", small, few)),
  ];
}
