/** The actors of the survey's nodes. */
import { z } from "zod";
import {
  Actor,
  type ActorCalls,
  type ActorConnection,
  type ActorServerCalls,
} from "../../src/addons/actors/mod.ts";
import { defineEvents } from "../../src/addons/events/mod.ts";
import { Arrivals } from "./arrivals.ts";
import { DAY_MS, textOf } from "./contract.ts";

const sized = { input: z.number(), output: z.boolean() };
export const events = defineEvents({
  calls: { write: { input: z.string() } },
  serverCalls: { fill: sized, show: sized, plan: sized, get: sized, set: sized, keys: sized, ring: sized },
});
const tableEvents = defineEvents({ calls: events.calls });
const BOSSES = 10;

export type GameCall = keyof typeof events.serverCalls;
/** Counts the instances of `Sleeper` that have stopped. */
export const stops: Arrivals = new Arrivals();

export class Game extends Actor<typeof events> {
  static events = events;
  readonly #rings = new Arrivals();
  #shown = 0;
  #writes = 0;

  calls: ActorCalls<typeof events> = { write: (text) => this.storage.set("latest", text) };
  serverCalls: ActorServerCalls<typeof events> = {
    fill: (keys) => {
      for (let at = 0; at < keys; at++) {
        this.storage.set(`${at < BOSSES ? "boss" : "unit"}/${at}`, { at, health: 9 });
      }
      return true;
    },
    show: (units) => {
      this.#shown = units;
      return true;
    },
    plan: (alarms) => {
      for (let at = 0; at < alarms; at++) this.setAlarm(this.now() + DAY_MS + at, { name: `later ${at}` });
      return true;
    },
    get: () => this.storage.get("boss/0") !== undefined,
    // A new key each time, because an index of the keys has to follow.
    set: (bytes) => {
      this.storage.delete(`note/${this.#writes}`);
      this.#writes++;
      this.storage.set(`note/${this.#writes}`, textOf(bytes));
      return this.storage.keys("note/").length === 1;
    },
    keys: () => this.storage.keys("boss/").length === BOSSES,
    ring: async () => {
      await this.#rings.after(this.setAlarm(this.now(), { name: "now" }));
      return true;
    },
  };

  view(): unknown {
    const units = Array.from({ length: this.#shown }, (_, at) => this.storage.get(`unit/${BOSSES + at}`));
    return { latest: this.storage.get("latest"), units };
  }

  override onAlarm(): void {
    this.#rings.add();
  }
}

/** Each client has a view of its own, of which most is the same for all. A call moves one of 100 units. */
export class Table extends Actor<typeof tableEvents> {
  static events = tableEvents;
  readonly #units = Array.from({ length: 100 }, (_, at) => ({ at, x: at, y: at, health: 9 }));
  #moves = 0;

  calls: ActorCalls<typeof tableEvents> = {
    write: (text) => {
      for (const unit of this.#units) if (unit.at === this.#moves % this.#units.length) unit.x++;
      this.#moves++;
      this.storage.set("latest", text);
    },
  };

  view({ id }: ActorConnection): unknown {
    return { me: id, latest: this.storage.get("latest"), units: this.#units };
  }
}

export class Sleeper extends Game {
  override onStop(): void {
    stops.add();
  }
}

export class Relay extends Actor {
  override onMessage(_connection: unknown, data: string | Uint8Array): void {
    this.storage.set("latest", data);
    this.broadcast(data);
  }
}
