/** The game on one node, which `game.ts` starts. */
import { createCluster, serve } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { defineEvents } from "../../src/addons/events/mod.ts";
import { serveCommands } from "../support/worker.ts";
import { newThings, play, type Room, type World } from "./game_rules.ts";

const rooms: Room[] = [];

class Game extends Actor {
  static events = defineEvents({});
  readonly world: World = { tick: 0, things: newThings() };

  override onStart(): void {
    rooms.push({ name: this.name, world: this.world, show: () => this.refresh() });
  }

  view(): World {
    return this.world;
  }
}

const cluster = createCluster({
  nodeId: "node",
  nodeAddress: "127.0.0.1",
  secret: "the secret of the node in the benchmark of actors",
  bootstrapExpect: 1,
  allowInMemory: true,
});
const { url } = await serve(cluster, {
  authenticate: () => ({}),
  port: 0,
  hostname: "127.0.0.1",
  protocols: [actors(cluster, { game: Game })],
  authorize: () => true,
});
await cluster.start();
await serveCommands(
  url,
  { play: (scene: number) => play(rooms, scene), isReady: () => cluster.ready },
  () => cluster.shutdown({ force: true }),
);
