/** One of three hosts has a wrong clock. */
import { expect, test } from "bun:test";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { HOSTS, SimHosts } from "./sim_hosts.ts";

const AUCTION_MS = 30_000;

test.each([
  ["the first leader", 180_000],
  ["a later leader", 180_000],
  ["a later leader", -180_000],
])("alarms ring on time if %s is %i ms ahead, and only that node warns", async (who, skewMs) => {
  const [first, next, third] = HOSTS, wrong = who === "the first leader" ? first : next;
  await using sim = await SimHosts.start(1, { skewsMs: { [wrong]: skewMs } });
  await sim.settle(sim.nodes[sim.nodes.a.leaderId].transferLeadership(first));
  const lateMs = [], offMs = [];
  class Auction extends Actor {
    onRequest() {
      offMs.push(Math.abs(this.now() - sim.clock.wallTime()));
      this.setAlarm(this.now() + AUCTION_MS, { name: "end", data: sim.clock.now() + AUCTION_MS });
      return "";
    }
    onAlarm({ data: due }) {
      lateMs.push(sim.clock.now() - due);
    }
  }
  const all = HOSTS.map((host) => actors(sim.nodes[host], { auction: Auction }));
  await sim.settle(
    Promise.all(Array.from({ length: 12 }, (_, at) => all[at % 3].get("auction", `${at}`).request(""))),
  );
  await sim.settle(sim.nodes[first].transferLeadership(next));
  await sim.clock.advance(12_000);
  expect(HOSTS.filter((host) => /clock/.test(sim.nodes[host].warnings.join()))).toEqual([wrong]);
  await sim.settle(sim.nodes[third].shutdown());
  await sim.clock.runUntil(() => lateMs.length === 12, 2 * AUCTION_MS);
  expect(Math.max(...offMs, ...lateMs.map(Math.abs))).toBeLessThan(200);
}, 60_000);

test.each([-120_000, 30_000])(
  "when all clocks step by %i ms, actors follow them, and nobody warns",
  async (stepMs) => {
    await using sim = await SimHosts.start(1);
    class Watch extends Actor {
      onRequest() {
        return String(this.now());
      }
    }
    const all = HOSTS.map((host) => actors(sim.nodes[host], { watch: Watch }));
    await sim.clock.advance(2_000);
    for (const clock of Object.values(sim.clocks)) clock.wallTime = () => sim.clock.wallTime() + stepMs;
    await sim.clock.advance(15_000);
    const times = await sim.settle(
      Promise.all(all.map((each, at) => each.get("watch", `${at}`).request(""))),
    );
    for (const time of times) expect(Math.abs(time - sim.clocks.a.wallTime())).toBeLessThan(200);
    expect(sim.isWell).toBe(true);
  },
);
