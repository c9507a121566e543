/** Actors with default options in virtual time: their sleep, their deleted values, and hosts that are cut off or gone. */
import { describe, expect, test } from "bun:test";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { ActorNode } from "../../../src/addons/actors/node.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { Site } from "../../operations/site.ts";

const IDLE_MS = 30_000;

/** Its actors run the functions that a test gives them. */
class Boxes extends Site {
  rung = new Map();
  #jobs = [];

  static async start(...nodeIds) {
    const site = new Boxes();
    for (const nodeId of nodeIds) await site.form(site.machine(nodeId, site.newFolder()));
    for (const machine of site.machines) site.#equip(machine.run);
    const hasHeartbeat = ({ cluster }) => cluster.node.leases.own !== undefined;
    await site.until("all have a heartbeat", () => site.machines.every(hasHeartbeat));
    return site;
  }

  #equip(run) {
    const { rung } = this;
    const jobs = this.#jobs;
    class Box extends Actor {
      onConnect(connection) {
        connection.send(run.cluster.nodeId);
      }
      onRequest(number) {
        return JSON.stringify(jobs[number](this, run.clock) ?? null);
      }
      onAlarm() {
        rung.set(this.name, run.clock.wallTime());
      }
    }
    run.node = new ActorNode(run.cluster, new Map([["box", Box]]), IDLE_MS, { userBytesPerHour: 1e9 });
  }

  async run(machine, name, job) {
    return JSON.parse(await this.settle(this.ask(machine, name, job)));
  }

  ask({ run }, name, job) {
    return run.node.call("request", { key: `box/${name}`, data: String(this.#jobs.push(job) - 1) }, 3_000);
  }

  async backup({ cluster }) {
    const chunks = await this.settle(Array.fromAsync(cluster.backup()));
    return await new Blob(chunks).text();
  }

  /** Loses what the actors of `machine` and of its peers ask each other. The store still answers all. */
  cutOff({ nodeId }) {
    for (const { cluster } of this.machines) {
      const { requestNode } = cluster;
      const view = cluster.view.bind(cluster);
      const isCut = (peer) => peer !== cluster.nodeId && [peer, cluster.nodeId].includes(nodeId);
      cluster.requestNode = (peer, ...rest) =>
        isCut(peer) ? new Promise(() => {}) : requestNode.call(cluster, peer, ...rest);
      cluster.view = () => {
        const { nodes, ...rest } = view();
        return {
          ...rest,
          nodes: nodes.map((node) => isCut(node.nodeId) ? { ...node, status: "down" } : node),
        };
      };
    }
  }

  /** A machine that does not wake the actors. */
  get withoutLease() {
    return this.machines.find(({ cluster }) => !cluster.node.leases.holds("(alarms)"));
  }
}

const runningOn = ({ run }) => run.node.instances.all.size;

describe("an actor's sleep", () => {
  test("waits for a job that still writes", async () => {
    await using site = await Boxes.start("a");
    const [a] = site.machines;
    await site.run(a, "1", ({ storage }, clock) => {
      void (async () => {
        for (let step = 1; step <= 8; step++) await sleep(clock, 10_000), storage.set("step", step);
      })();
    });
    await site.clock.advance(80_000 + IDLE_MS + 5_000);
    expect(runningOn(a)).toBe(0);
    expect([await site.run(a, "1", ({ storage }) => storage.get("step")), a.complaints]).toEqual([8, []]);
  });

  test("costs a later write, which the log names once", async () => {
    await using site = await Boxes.start("a");
    const [a] = site.machines;
    let ended;
    await site.run(a, "1", (box) => void (ended = box));
    await site.clock.advance(IDLE_MS + 5_000);
    for (const key of ["late", "later"]) ended.storage.set(key, true);
    expect(await site.run(a, "1", ({ storage }) => storage.keys())).toEqual([]);
    expect(a.complaints).toEqual([expect.stringMatching(/write.*is lost.*box\/1/)]);
  });
});

describe("a deleted value is in no backup that begins a minute later", () => {
  async function deleteSecrets(site, machine) {
    for (const name of ["gone", "stays", "replaced"]) {
      await site.run(machine, name, ({ storage }) => storage.set("secret", `SECRET of ${name}`));
    }
    expect(await site.backup(machine)).toContain("SECRET");
    await site.run(machine, "gone", ({ storage }) => storage.delete("secret"));
    await site.run(machine, "stays", ({ storage }) => (storage.delete("secret"), storage.set("x", "KEPT")));
    await site.run(
      machine,
      "replaced",
      ({ storage }) => (storage.delete("secret"), storage.set("secret", 0)),
    );
  }

  test("while its actor runs", async () => {
    await using site = await Boxes.start("a");
    const [a] = site.machines;
    await deleteSecrets(site, a);
    for (let count = 0; count < 6; count++) {
      await site.clock.advance(10_000);
      await site.run(a, "stays", () => {});
    }
    expect((await site.backup(a)).match(/SECRET|KEPT|wake-ups/g)).toEqual(["KEPT"]);
  });

  test("while its host is cut off from the node that wakes actors", async () => {
    await using site = await Boxes.start("a", "b", "c");
    const cut = site.withoutLease;
    site.cutOff(cut);
    await deleteSecrets(site, cut);
    for (let count = 0; count < 6; count++) {
      await site.clock.advance(10_000);
      await site.run(cut, "stays", () => {});
    }
    expect((await site.backup(cut)).match(/SECRET|KEPT/g)).toEqual(["KEPT"]);
  });

  test("after its host has crashed", async () => {
    await using site = await Boxes.start("a", "b", "c");
    const [a, b] = site.machines;
    await deleteSecrets(site, a);
    await a.kill();
    await site.clock.advance(60_000);
    expect((await site.backup(b)).match(/SECRET|KEPT/g)).toEqual(["KEPT"]);
  });
});

describe("a node that is cut off from its peers only", () => {
  test("keeps none of the actors that sleep", async () => {
    await using site = await Boxes.start("a", "b", "c");
    const [a, b] = site.machines;
    await site.run(a, "1", ({ storage }) => storage.set("x", 1));
    await site.clock.advance(IDLE_MS + 5_000);
    site.cutOff(a);
    expect(await site.run(b, "1", ({ storage }) => storage.get("x"))).toBe(1);
  });

  test("delays no other actor's alarm", async () => {
    await using site = await Boxes.start("a", "b", "c");
    const count = 2_000;
    const cut = site.withoutLease;
    const other = site.machines.find((machine) => machine !== cut);
    const time = site.clock.wallTime() + 70_000;
    await site.run(other, "sleeper", (box) => box.setAlarm(time));
    await site.clock.advance(IDLE_MS + 5_000);
    // These stay awake, and their wake-ups come first.
    const busy = Array.from(
      { length: count },
      (_, at) => site.ask(cut, `${at}`, (box) => box.setAlarm(time - 1)),
    );
    await site.settle(Promise.all(busy));
    site.cutOff(cut);
    await site.clock.advance(time + 1_000 - site.clock.wallTime());
    expect([site.rung.has("sleeper"), site.rung.size]).toEqual([true, count + 1]);
  }, 120_000);
});

test("a client that sends nothing gets a new host after its host has crashed", async () => {
  await using site = await Boxes.start("a", "b", "c");
  const [a, b] = site.machines;
  await site.run(a, "1", () => {});
  const heard = [];
  const sink = { bufferedBytes: 0, send: (text) => heard.push(text) > 0, close: (code) => heard.push(code) };
  b.cluster.registerConnection("ann", {}, sink);
  const hello = { connectionId: "ann", userId: null, url: "http://localhost/", headers: [], hasMoved: false };
  b.run.node.attachments.open({ ...hello, key: "box/1", sink });
  await site.clock.advance(1_000);
  await a.kill();
  await site.clock.advance(20_000);
  expect(heard).toEqual(["a", "b"]);
});

test("the first request after its host has been given up reaches a new one", async () => {
  await using site = await Boxes.start("a", "b", "c");
  const [a, b] = site.machines;
  await site.run(a, "1", ({ storage }) => storage.set("x", 1));
  await site.run(b, "1", () => {});
  await a.kill();
  await site.clock.advance(20_000);
  expect(await site.run(b, "1", ({ storage }) => storage.get("x"))).toBe(1);
});
