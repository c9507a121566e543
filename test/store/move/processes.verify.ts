import { expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { setTimeout as sleep } from "node:timers/promises";
import { createCluster, silentLogger } from "../../../mod.ts";
import { Fleet, SECRET, WAIT_MS } from "../../operations/fleet.ts";
import { numbers, record } from "../../support/log_nodes.ts";
import { report } from "../../support/measure.ts";
import { askRedis, startRedis } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { textsOf } from "./site.ts";

const HISTORIES = 10_000, MESSAGES = 3, CLIENTS = 9;
const channels = { "*": { history: { entries: 10_000, ageMs: 86_400_000 } } };
const ROOMS = numbers(0, HISTORIES).map((number) => `room:${number}`),
  BUSY = ROOMS.filter((_, at) => at % 500 === 0);

async function inRounds(items, work) {
  for (let at = 0; at < items.length; at += 200) await Promise.all(items.slice(at, at + 200).map(work));
}

for (const kills of [false, true]) {
  test(
    `three nodes move ${HISTORIES} histories under traffic${
      kills ? ", and the leader is killed during the copy" : ""
    }`,
    async () => {
      await using redis = await startRedis();
      await using fleet = await Fleet.open({ channels, bootstrapExpect: 3 });
      await fleet.start(...fleet.machines(3));
      /** By room: the offset and the text of each acknowledged message. */
      const owed = new Map(ROOMS.map((room) => [room, []]));
      for (const round of numbers(0, MESSAGES)) {
        await inRounds(ROOMS, async (room, at) => {
          const text = `${room} ${round} `.padEnd(100, ".");
          owed.get(room).push(
            `${(await fleet.http(fleet.running[at % 3], `/api/channels/${room}`, text)).offset} ${text}`,
          );
        });
      }
      const people = [];
      for (const name of numbers(0, CLIENTS)) {
        const client = await fleet.client(name), rooms = BUSY.map((room) => record(client.channel(room)));
        await Promise.all(rooms.map(({ channel }) => channel.subscribe()));
        people.push({ name, client, rooms, count: 0 });
      }
      await sleep(1_000);
      for (const { rooms } of people) for (const { recovered } of rooms) recovered.length = 0;
      const pending = [], failures = [];
      let longestMs = 0;
      const say = async (person) => {
        const count = person.count++, text = `${person.name}:${count}`, since = performance.now();
        const room = count % 2 === 0
          ? BUSY[count / 2 % BUSY.length]
          : ROOMS[(count * 7_919 + person.name * 101) % HISTORIES];
        const { offset } = await person.client.channel(room).publish(text);
        owed.get(room).push(`${offset} ${text}`);
        longestMs = Math.max(longestMs, Math.round(performance.now() - since));
      };
      const timer = setInterval(
        () => pending.push(...people.map((each) => say(each).catch((error) => failures.push(error)))),
        100,
      );
      using _ = { [Symbol.dispose]: () => clearInterval(timer) };

      fleet.options = {
        ...fleet.options,
        ...kills ? { engine: redis.url, raft: true } : { logs: { store: redis.url } },
      };
      for (const machine of fleet.running) await fleet.stop([machine]).then(() => fleet.start(machine));
      const saying = (words) => fleet.running.find(({ child }) => child.output.includes(words));
      await until("the copy to begin", () => saying("copying the logs to Redis") !== undefined, WAIT_MS);
      const since = performance.now();
      longestMs = 0;
      if (kills) {
        await until(
          "a part of the copy",
          async () => await askRedis(redis.url, "DBSIZE") > HISTORIES / 2,
          WAIT_MS,
        );
        const leader = saying("copying the logs to Redis");
        await fleet.stop([leader], "SIGKILL");
        expect((await askRedis(redis.url, "KEYS", "*:head:*")).length).toBeLessThan(HISTORIES);
        await fleet.start(leader);
      }
      await until("the move", () => saying("moved the logs to Redis") !== undefined, 2 * WAIT_MS);
      const moveMs = Math.round(performance.now() - since);
      await sleep(3_000);
      clearInterval(timer);
      await Promise.all(pending);
      await sleep(2_000);
      expect(failures).toEqual([]);
      for (const machine of fleet.running) {
        expect((await fleet.http(machine, "/healthz")).warnings ?? []).toEqual([]);
      }
      await fleet.stop(fleet.running, "SIGKILL");

      await using reader = createCluster({
        engine: redis.url,
        channels,
        secret: SECRET,
        logger: silentLogger,
      });
      await reader.start();
      await inRounds(ROOMS, async (room) => {
        const kept = await reader.channel(room).history({ last: 10_000 });
        // A publication that was repeated after a reconnect may not learn its offset.
        const shown = ({ offset, data }) =>
          `${owed.get(room).includes(`undefined ${data}`) ? undefined : offset} ${Buffer.from(data)}`;
        expect(kept.map(shown).sort()).toEqual(owed.get(room).sort());
      });
      for (const [at, room] of BUSY.entries()) {
        const kept = (await textsOf(reader.channel(room))).slice(MESSAGES);
        for (const { name, rooms } of people) {
          expect(rooms[at].data).toEqual(kept);
          expect(rooms[at].recovered).not.toContain(false);
          const counts = kept.filter((text) => text.startsWith(`${name}:`)).map((text) =>
            Number(text.split(":")[1])
          );
          expect(counts).toEqual(counts.toSorted((a, b) => a - b));
        }
      }
      report(kills ? "a move with a kill" : "a move", { publications: pending.length, moveMs, longestMs });
    },
    600_000,
  );
}
