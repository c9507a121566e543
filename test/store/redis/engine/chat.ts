/** SDK clients that write and read in rooms all over Redis, and compare what they get with the histories. */
import { expect } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../../support/until.ts";
import { WAIT_MS } from "./fleet.ts";

export const ROOMS = Array.from({ length: 9 }, (_, at) => `room:${at}`);

export class Chat {
  /** One for each client and room. */
  #seats = [];
  #count = 0;
  #ask;

  /** `ask` resolves with the answer of some node to a path of the HTTP API. */
  constructor(ask) {
    this.#ask = ask;
  }

  async join(client) {
    await Promise.all(ROOMS.map(async (name) => {
      const room = client.channel(name), seat = { name, room, got: [], gaps: 0, sent: [] };
      room.on("message", (text) => seat.got.push(text));
      await room.subscribe();
      await sleep(200);
      room.on("subscribed", ({ recovered }) => recovered || seat.gaps++);
      this.#seats.push(seat);
    }));
  }

  /** Chats during `step`, and resolves with figures. `mayLose` tells the rooms whose server the step kills. */
  async during(step, { mayFail = false, mayLose = () => false } = {}) {
    const failures = [], pending = [], first = this.#count;
    let longestMs = 0;
    const say = async ({ room, sent }) => {
      const text = `${this.#count++}`, since = performance.now();
      await room.publish(text).then(() => sent.push(text), (error) => failures.push(error.message));
      longestMs = Math.max(longestMs, Math.round(performance.now() - since));
    };
    const timer = setInterval(() => pending.push(say(this.#seats[this.#count % this.#seats.length])), 10);
    await sleep(500).then(step).then(() => sleep(1_000)).finally(() => clearInterval(timer));
    await Promise.all(pending);
    const failed = mayFail ? failures.splice(0).length : 0;
    await Promise.all(this.#seats.map(say));
    expect(failures).toEqual([]);
    const figures = {
      acknowledged: this.#count - first - failed,
      failed,
      longestMs,
      lost: 0,
      told: 0,
      toldInVain: 0,
    };
    for (const name of ROOMS) await this.#check(name, first, mayLose(name), figures);
    return figures;
  }

  async #check(name, first, mayLose, figures) {
    const seats = this.#seats.filter((seat) => seat.name === name);
    const { messages } = await this.#ask(`/api/channels/${name}/history?last=10000`);
    const kept = messages.map(({ text }) => text).filter((text) => text >= first);
    const lost = seats.flatMap(({ sent }) => sent).filter((text) => !kept.includes(text));
    figures.lost += lost.length;
    if (!mayLose) expect({ name, lost }).toEqual({ name, lost: [] });
    for (const seat of seats) {
      await until(`the last message of ${name}`, () => seat.got.includes(kept.at(-1)), WAIT_MS);
      const { got, gaps } = seat;
      expect({ name, twice: got.filter((text, at) => got.indexOf(text) !== at) }).toEqual({
        name,
        twice: [],
      });
      expect(mayLose ? got.filter((text) => kept.includes(text)) : got).toEqual(kept);
      for (const { sent } of seats) {
        const ofSender = got.filter((text) => sent.includes(text));
        expect(ofSender).toEqual(ofSender.toSorted((one, other) => one - other));
      }
      if (!mayLose) expect({ name, gaps }).toEqual({ name, gaps: 0 });
      if (lost.some((text) => !got.includes(text))) expect(gaps).toBeGreaterThan(0);
      if (gaps > 0) figures[lost.length > 0 ? "told" : "toldInVain"]++;
    }
    for (const seat of seats) Object.assign(seat, { got: [], gaps: 0, sent: [] });
  }
}
