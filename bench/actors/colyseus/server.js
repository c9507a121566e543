/** The game on Colyseus, which `../game.ts` starts. */
import { Room, Server } from "@colyseus/core";
import { schema, t } from "@colyseus/schema";
import { WebSocketTransport } from "@colyseus/ws-transport";
import { freePort } from "../../../test/support/free_port.ts";
import { serveCommands } from "../../support/worker.ts";
import { newThings, play } from "../game_rules.ts";

const Thing = schema(
  { id: t.number(), kind: t.string(), health: t.number(), x: t.number(), y: t.number() },
  "Thing",
);
const World = schema({ tick: t.number(), things: t.array(Thing) }, "World");
const rooms = [];

class Game extends Room {
  onCreate({ key: name }) {
    this.state = new World({ tick: 0 });
    for (const thing of newThings()) this.state.things.push(new Thing(thing));
    // With a timer of its own for the patches, it would merge some ticks.
    this.patchRate = null;
    rooms.push({ name, world: this.state, show: () => this.broadcastPatch() });
  }
}

const server = new Server({ transport: new WebSocketTransport({ pingMaxRetries: 50 }), greet: false });
const port = await freePort();
server.define("game", Game).filterBy(["key"]);
await server.listen(port, "127.0.0.1");
await serveCommands(
  `http://127.0.0.1:${port}`,
  { play: (scene) => play(rooms, scene), isReady: () => true },
  () => Promise.resolve(),
);
