import { expect, test } from "bun:test";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { report } from "../support/measure.ts";
import { until } from "../support/until.ts";
import { Fleet, WAIT_MS } from "./fleet.ts";

const ROOM = "room:chat";
const optionsWith = (entries) => ({
  logs: { bytesMax: 4 * 1_048_576 },
  channels: { "quiet:*": { history: { entries } }, "*": { history: { entries: 10_000 } } },
});

class Chat {
  people = [];
  /** The acknowledged texts that the history must have. */
  owed = [];
  #texts = new Map();
  #count = 0;
  #fleet;

  constructor(fleet) {
    this.#fleet = fleet;
  }

  async join(name) {
    const room = (await this.#fleet.client(name)).channel(ROOM), person = { room, got: [], gaps: 0 };
    room.on("message", (text, { offset }) => person.got.push({ text, offset }));
    await room.subscribe();
    await sleep(200);
    room.on("subscribed", ({ recovered }) => recovered || person.gaps++);
    this.people.push(person);
  }

  /** Chats during a step. After a `loss`, only its texts and later ones are owed, and everybody must have been told. */
  async during(name, step, { mayFail = false, loss } = {}) {
    const sent = [], failures = [];
    let longestMs = 0;
    const say = async ({ room }) => {
      const text = `m${++this.#count}`, since = performance.now();
      await room.publish(text).then(() => sent.push(text), (error) => failures.push(error.message));
      longestMs = Math.max(longestMs, Math.round(performance.now() - since));
    };
    const pending = [], timer = setInterval(() => pending.push(...this.people.map(say)), 200);
    await step().then(() => sleep(2_000)).finally(() => clearInterval(timer));
    await Promise.all(pending);
    if (loss !== undefined) [this.owed, sent.length] = [[...loss], 0];
    if (mayFail) failures.length = 0;
    await Promise.all(this.people.map(say));
    expect({ name, failures }).toEqual({ name, failures: [] });
    this.owed.push(...sent);
    await this.#check(name, sent, loss !== undefined);
    report(name, { acknowledged: sent.length, longestMs });
  }

  async #check(name, sent, isLoss) {
    for (const machine of this.#fleet.running) {
      const kept = new Set(await this.#fleet.history(machine, ROOM));
      expect({ name, lost: this.owed.filter((text) => !kept.has(text)) }).toEqual({ name, lost: [] });
    }
    const kept = await this.#fleet.history(this.#fleet.running[0], ROOM);
    for (const person of this.people) {
      await until(`all messages after "${name}"`, () => person.got.at(-1)?.text === kept.at(-1), WAIT_MS);
      const got = person.got.splice(0), texts = got.map(({ text }) => text);
      for (const { text, offset } of got) {
        expect(this.#texts.get(offset) ?? text).toBe(text);
        this.#texts.set(offset, text);
      }
      expect({ name, isTold: person.gaps > 0 }).toEqual({ name, isTold: isLoss });
      expect(texts).toEqual(expect.arrayContaining(sent));
      if (!isLoss) expect(texts).toEqual(kept.slice(-texts.length));
      person.gaps = 0;
    }
  }
}

function putBack({ folder }) {
  rmSync(folder, { recursive: true });
  cpSync(`${folder}-copy`, folder, { recursive: true });
}

test("clients chat through each kind of an operator's steps", async () => {
  await using fleet = await Fleet.open(optionsWith(10));
  const chat = new Chat(fleet);
  const inTurn = async (step) => {
    for (const machine of fleet.running) await step(machine);
  };
  const restart = () => inTurn((machine) => fleet.stop([machine]).then(() => fleet.start(machine)));
  await fleet.start(...fleet.machines(1));
  for (const name of ["ann", "bob", "cat"]) await chat.join(name);

  await chat.during("restart the only node", restart, { mayFail: true });
  await chat.during(
    "deploy start-first",
    () => inTurn((old) => fleet.start(...fleet.machines(1)).then(() => fleet.stop([old]))),
  );
  await chat.during("grow to five", () => fleet.start(...fleet.machines(4)));
  await chat.during("crash a minority", async () => {
    const victims = fleet.running.slice(0, 2);
    await fleet.stop(victims, "SIGKILL");
    await fleet.start(...victims);
  }, { mayFail: true });
  await chat.during("shrink to two at once", () => fleet.stop(fleet.running.slice(0, 3)));
  await chat.during("shrink to one", () => fleet.stop(fleet.running.slice(0, 1)));
  await chat.during("grow to three", () => fleet.start(...fleet.machines(2)));
  await chat.during("deploy stop-first", restart);
  await chat.during(
    "deploy stop-first under new names",
    () => inTurn((old) => fleet.stop([old]).then(() => fleet.start(...fleet.machines(1)))),
  );
  await chat.during("deploy blue/green", async () => {
    const blue = fleet.running;
    await fleet.start(...fleet.machines(3));
    await fleet.stop(blue);
  });

  const all = fleet.running, copied = [...chat.owed];
  await chat.during("stop all, and start the last one last", async () => {
    await inTurn((machine) => fleet.stop([machine]));
    for (const { folder } of all) cpSync(folder, `${folder}-copy`, { recursive: true });
    for (const machine of all) await fleet.start(machine);
  }, { mayFail: true });
  await chat.during("put back one folder", async () => {
    await fleet.stop([all[0]]);
    putBack(all[0]);
    await fleet.start(all[0]);
  });
  await chat.during("put back all folders", async () => {
    await fleet.stop(all);
    all.forEach(putBack);
    await fleet.start(...all);
  }, { mayFail: true, loss: copied });

  await chat.during("fill the store", async () => {
    for (let count = 0; count < 100; count++) {
      expect(await fleet.http(all[0], "/api/channels/pictures", "x".repeat(100_000))).toHaveProperty(
        "offset",
      );
    }
    expect((await fleet.http(all[1], "/healthz")).warnings.join()).toMatch(/histories is (above 80%|full)/);
    await fleet.command("clear-history", "pictures", "--yes");
  });
  await chat.during("change retention", async () => {
    for (let count = 0; count < 10; count++) await fleet.http(all[0], "/api/channels/quiet:1", "old");
    for (const { nodeId, status } of (await fleet.http(all[0], "/api/cluster")).raft.members) {
      if (status === "down") await fleet.command("remove-node", nodeId);
    }
    fleet.options = optionsWith(3);
    await restart();
    await until(
      "the quiet room to shrink",
      async () => (await fleet.history(all[0], "quiet:1")).length === 3,
      WAIT_MS,
    );
  });

  const file = join(fleet.root, "chat.backup"), saved = [...chat.owed];
  await chat.during("back up", () => fleet.command("backup", file));
  await fleet.stop(all);
  await fleet.start(...fleet.machines(1));
  await fleet.command("restore", file);
  await chat.during("grow after a restore", () => fleet.start(...fleet.machines(2)), {
    mayFail: true,
    loss: saved,
  });
}, 900_000);
