/** Actors. Each runs on the first node, and has as many keys and alarms as its site's scale says. */
import { typed } from "../../../src/addons/events/mod.ts";
import { ViewReader } from "../../../src/addons/events/views.ts";
import type { events } from "../actors.ts";
import { several } from "../contract.ts";
import { raw, relay } from "../floors.ts";
import type { Join } from "../members.ts";
import { inRoom } from "../rooms.ts";
import { byServer, expectSame, LANES, type Row, row, type SetUp } from "../row.ts";
import { fresh, type Site } from "../site.ts";
import type { Sizes } from "../sizes.ts";

const WIDTH = 4;

const player: Join = async (site, at, name, hear) => {
  const client = await site.client(site.url(at, `/parties/relay/${name}`));
  await client.send("here", { acknowledge: true });
  client.on("message", hear);
  return (text) => client.send(text);
};

export function actorRows({ small, few, many, crowd }: Sizes): Row[] {
  /** Its client keeps the actor awake. */
  async function openGame(site: Site) {
    const name = fresh("game");
    const reader = new ViewReader();
    const client = await site.client(site.url(0, `/parties/game/${name}`));
    client.on("message", (data) => reader.read(data));
    await site.call("actorFill", [name], many * site.order.scale);
    await site.call("actorPlan", [name], Math.floor(many * site.order.scale / 10));
    return { name, reader, call: typed<typeof events>(client).call };
  }
  const game = async (site: Site) => (await openGame(site)).name;
  const typedCall = (shown: number): SetUp => async (site) => {
    const { name, reader, call } = await openGame(site);
    await site.call("actorShow", [name], shown);
    return async () => {
      const text = fresh("move").padEnd(small);
      await call("write", text);
      expectSame((reader.view as { latest: string }).latest, text);
    };
  };
  const ownViews: SetUp = async (site) => {
    const url = site.url(0, `/parties/table/${fresh("table")}`);
    let latest = "", waiting = 0, done = (): void => {};
    const [first] = await several(crowd, async () => {
      const client = await site.client(url), reader = new ViewReader();
      client.on("message", (data) => {
        reader.read(data);
        if ((reader.view as { latest?: string } | undefined)?.latest === latest && --waiting === 0) done();
      });
      return typed<typeof events>(client);
    });
    return async () => {
      [latest, waiting] = [fresh("move").padEnd(small), crowd];
      await Promise.all([new Promise<void>((resolve) => done = resolve), first?.call("write", latest)]);
    };
  };
  const wake = (keys: number, width: number): SetUp => async (site) => {
    const names = await several(width, () => fresh("sleeper"));
    await site.call("sleeperFill", names, keys);
    return () => site.call("sleeperGet", names, 0);
  };
  const room = (members: number) => inRoom({ join: player, prefix: "table", bytes: small, members });
  const read = raw("server", "GET", small, 1, WIDTH);
  const write = raw("server", "SET", small, 0, WIDTH);
  return [
    row("actor-message-small", room(4), relay("socket", "XADD+PUBLISH", small, 4), LANES),
    row("actor-message-crowd", room(crowd), relay("socket", "XADD+PUBLISH", small, crowd)),
    row("actor-call-view-small", typedCall(0), raw("socket", "SET", small), WIDTH),
    row("actor-call-view-large", typedCall(crowd), raw("socket", "SET", small), WIDTH),
    row("actor-call-own-views", ownViews, relay("socket", "XADD+PUBLISH", small, crowd)),
    row("actor-get", byServer("actorGet", 0, game, WIDTH), read),
    row("actor-get-remote", byServer("actorGet", 0, game, WIDTH, 1), read),
    row("actor-keys", byServer("actorKeys", 0, game, WIDTH), read),
    row("actor-set", byServer("actorSet", small, game, WIDTH), write),
    row("actor-alarm-set", byServer("actorPlan", 1, game, WIDTH), write),
    row("actor-alarm-ring", byServer("actorRing", 0, game, WIDTH), write),
    row("actor-wake-small", wake(few, 50), raw("server", "XRANGE", 30, few, 50)),
    row("actor-wake-large", wake(many, WIDTH), raw("server", "XRANGE", 30, many, WIDTH)),
  ];
}
