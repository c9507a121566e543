/** The players of one server, which `game.ts` starts as `game_clients.ts CONTENDER URL`. */
import process from "node:process";
import { COMPACT_VIEWS, ViewReader } from "../../src/addons/events/views.ts";
import { connect } from "../../src/client/mod.ts";
import { until } from "../../test/support/until.ts";
import { serveCommands } from "../support/worker.ts";
import { place, roomNames, type Scene, SCENES, THINGS, TICKS_PER_ROUND, type World } from "./game_rules.ts";

/** Enters a room, and calls `seen` with each of its states. */
type Join = (url: string, name: string, seen: (world: World) => void) => Promise<void>;

/** Colyseus sends most fractions with 32 bits. */
const ERROR_MAX = 0.001;

/** Reads like the hooks, which however show only the last view of a turn. */
const joinActor: Join = async (url, name, seen) => {
  const client = await connect(`${url.replace("http", "ws")}/parties/game/${name}?${COMPACT_VIEWS}`);
  const reader = new ViewReader();
  client.on("message", (data) => {
    reader.read(data);
    seen(reader.view as World);
  });
};

const [contender, url = ""] = process.argv.slice(2);
const join: Join = contender === "colyseus" ? (await import(`./${contender}/client.js`)).join : joinActor;
const players: { readonly scene: number; ticks: number; tick: number; world?: World }[] = [];
for (const [scene, { players: count }] of SCENES.entries()) {
  for (const name of roomNames(scene).flatMap((name) => Array<string>(count).fill(name))) {
    const player: typeof players[number] = { scene, ticks: 0, tick: 0 };
    players.push(player);
    await join(url, name, (world) => {
      if (world.tick !== player.tick) player.ticks++;
      player.tick = world.tick;
      player.world = world;
    });
  }
}
await until("the first states", () => players.every(({ world }) => world !== undefined));

/** Waits for the end of a round, and checks the positions. Returns the share of its ticks that the players have seen. */
async function seenUntil({ scene, tick }: { scene: number; tick: number }): Promise<number> {
  const own = players.filter((player) => player.scene === scene);
  await until("the last tick", () => own.every((player) => player.tick === tick));
  let ticks = 0;
  for (const player of own) {
    const things = [...player.world?.things ?? []];
    const wrong = things.find(({ id, x, y }) => {
      const wanted = { id, x, y };
      place(wanted, tick, SCENES[scene] as Scene);
      return !(Math.hypot(wanted.x - x, wanted.y - y) < ERROR_MAX);
    });
    if (wrong !== undefined || things.length !== THINGS) {
      throw new Error(`at tick ${tick}, a player has ${things.length} things, with ${JSON.stringify(wrong)}`);
    }
    ticks += player.ticks;
    player.ticks = 0;
  }
  return ticks / own.length / TICKS_PER_ROUND;
}

await serveCommands({}, { seenUntil }, () => Promise.resolve());
