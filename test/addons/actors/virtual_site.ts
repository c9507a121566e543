/** Nodes with actors and default options, in virtual time. It is used like `Site`, but its clients have no sockets. */
import { ActorNode } from "../../../src/addons/actors/node.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { Site } from "../../operations/site.ts";

const TEST_MS = 600_000;

/** Returns a test in which time passes whenever `body` waits. That gets the site before the test's own arguments. */
export function inVirtualTime(body) {
  return async (...given) => {
    await using site = new VirtualSite();
    await site.settle(body(site, ...given), TEST_MS);
  };
}

class VirtualSite extends Site {
  options = {};
  nodes = [];
  #idleMs;
  #connections = 0;

  get complaints() {
    return this.machines.flatMap(({ complaints }) => complaints);
  }

  sleep(ms = 0) {
    return sleep(this.clock, ms);
  }

  async until(what, condition) {
    for (const deadline = this.clock.now() + 60_000; !await condition(); await this.sleep(10)) {
      if (this.clock.now() > deadline) throw new Error(`waited in vain for ${what}`);
    }
  }

  async begin(count, kinds, { idleMs = 30_000 } = {}) {
    this.#idleMs = idleMs;
    for (let at = 0; at < count; at++) await this.add(kinds);
  }

  async add(kinds) {
    const machine = this.machine(`node-${this.machines.length}`, this.newFolder());
    await this.form(machine);
    const { cluster } = machine;
    const actors = new ActorNode(cluster, new Map(Object.entries(kinds)), this.#idleMs, {
      userBytesPerHour: 1e9,
    });
    await this.until("a heartbeat", () => cluster.node.leases.own !== undefined);
    this.nodes.push({ machine, cluster, actors, all: actors.finder });
    return this.nodes.at(-1);
  }

  /** With `force`, it is a crash. */
  async stop({ machine }, { force = false } = {}) {
    await (force ? machine.kill() : machine.stop());
    // Its last packets are still on their way.
    await this.sleep(10);
  }

  /**
   * `heard` has the messages, and `closed` resolves with the code and the reason. `request()` and `acknowledged()` are those
   * of the SDK.
   */
  connect({ cluster, actors }, key, userId = null) {
    const connectionId = `connection-${++this.#connections}`;
    const heard = [];
    const ends = [];
    const closed = Promise.withResolvers();
    const sink = {
      bufferedBytes: 0,
      send: (data) => heard.push(data) > 0,
      close: (code, reason) => {
        if (ends.push({ code, reason }) > 1) return;
        closed.resolve([code, reason]);
        queueMicrotask(() => {
          cluster.unregisterConnection(connectionId);
          attachment.closed([code, reason]);
        });
      },
    };
    cluster.registerConnection(connectionId, {}, sink);
    const hello = { connectionId, userId, address: "127.0.0.1", url: "http://localhost/", headers: [] };
    const attachment = actors.attachments.open({ ...hello, hasMoved: false, key, sink });
    return {
      heard,
      ends,
      closed: closed.promise,
      hears: (count) => this.until(`${count} messages`, () => heard.length >= count),
      send: (data) => void attachment.send(data).catch(() => {}),
      acknowledged: (data) => attachment.sendAwaited(data).then(() => "acknowledged", ({ code }) => code),
      request: (data) => attachment.call(data),
    };
  }

  asleep() {
    const isAsleep = ({ cluster }) => cluster.node.tally.actors.running === 0;
    return this.until("the actors to sleep", () => this.running.every(isAsleep));
  }

  logs() {
    return this.running[0].cluster.node.logs.store.list({ prefix: "./", after: "", limit: 10_000 });
  }

  async journal(key) {
    const query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true };
    return (await this.running[0].cluster.node.logs.store.read(`./actors/${key}`, query)).info;
  }
}
