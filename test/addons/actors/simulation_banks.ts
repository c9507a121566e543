/**
 * The banks of the simulation: ledgers whose sum never changes. Their handlers await and throw, they have two releases
 * with other schemas, and their callers repeat what has no reply, as the SDK and a careful server do.
 */
import { z } from "zod";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents, InvalidDataError } from "../../../src/addons/events/mod.ts";
import { sleep } from "../../../src/lib/clock.ts";

const ACCOUNTS = ["ann", "bob", "cy"];
const COINS = 1_000;
/** A shutdown waits for so long a job. */
const JOB_MS = 8_000;
const LARGE_BYTES = 1_500_000;
/** The ways in which a transfer fails after it has taken the coins, and must leave no trace. */
const VOID = ["throws", "refuses", "rejects", "stores a Date", "awaits, and stores a Date"];
const WAYS = ["plain", "plain", "plain", "awaits", "awaits, and throws", ...VOID];

function eventsOf(version) {
  const memo = version === 1 ? {} : { memo: z.string().optional() };
  const give = {
    input: z.object({ id: z.string(), from: z.string(), to: z.string(), way: z.string(), ...memo }),
  };
  return defineEvents({ calls: { give }, serverCalls: { give, work: { input: z.string() }, look: {} } });
}

function bankOf(world, clock, version) {
  const { banks } = world;
  return class Bank extends Actor {
    static version = version;
    static events = eventsOf(version);
    calls = { give: (transfer) => this.#give(transfer) };
    serverCalls = {
      give: (transfer) => this.#give(transfer),
      work: (id) => this.setAlarm(this.now(), { name: "job", data: id }),
      look: () => {},
    };
    onStart() {
      if (this.storage.get("ann") === undefined) {
        for (const name of ACCOUNTS) {
          this.storage.set(name, COINS);
        }
      }
      this.#audit();
    }
    async onConnect(connection) {
      this.storage.set(`seat ${connection.id}`, connection.userId);
      connection.setState({ for: connection.id });
      await sleep(clock, 150);
      if (connection.userId === "stranger") connection.close(4403, "no member");
    }
    async onMessage(_connection, id) {
      await sleep(clock, 100);
      this.storage.set(`note ${id}`, true);
    }
    onClose({ id, userId, state }) {
      const isSeated = this.storage.get(`seat ${id}`) === userId && state?.for === id;
      if (!isSeated) world.fault(`${id} has an onClose without its seat or its state`);
      this.storage.delete(`seat ${id}`);
    }
    async onAlarm({ name, data: id, signal }) {
      if (name !== "job") return world.fault(`the alarm of a failed transfer has rung`);
      banks.began(id);
      await sleep(clock, JOB_MS);
      signal.throwIfAborted();
      this.storage.set(`job ${id}`, true);
      banks.finished(id);
    }
    #give(transfer) {
      const { way, id } = transfer;
      if (way === "rejects") return (async () => await this.#move(transfer))();
      if (way === "awaits, and stores a Date") return sleep(clock, 100).then(() => this.#move(transfer));
      this.#move(transfer);
      if (!way.startsWith("awaits")) return;
      return sleep(clock, 300).then(() => {
        if (way === "awaits, and throws") throw new Error("the mail server is down");
        this.storage.set(`mailed ${id}`, true);
      });
    }
    #move({ id, from, to, way, memo = null }) {
      const { storage } = this;
      if (storage.get(`done ${id}`) !== undefined) world.fault(`${id} takes effect twice`);
      storage.set(from, storage.get(from) - 1);
      storage.set(`done ${id}`, { from, to, memo });
      this.broadcast(`moved ${id}`);
      if (VOID.includes(way)) this.setAlarm(this.now(), { name: id });
      if (way === "refuses") throw new InvalidDataError("There is no such account.");
      if (way === "throws" || way === "rejects") throw new TypeError("no such account");
      if (way.endsWith("Date")) storage.set("since", new Date());
      if (way === "large") {
        for (const key of ["scan 1", "scan 2"]) storage.set(key, id.padEnd(LARGE_BYTES));
      }
      storage.set(to, storage.get(to) + 1);
      this.#audit();
    }
    #audit() {
      const sum = ACCOUNTS.reduce((total, name) => total + this.storage.get(name), 0);
      if (sum !== ACCOUNTS.length * COINS) world.fault(`the bank ${this.name} has ${sum} coins`);
    }
  };
}

/** Like the SDK, it connects again, and repeats the calls that have no reply. */
class Page {
  /** The transfers without a reply, by the number of their request. */
  pending = new Map();
  notes = 0;
  #requests = 0;
  #sockets = 0;
  #socket;

  constructor(world, bank, userId) {
    Object.assign(this, { world, bank, userId, id: `page ${world.banks.pages.push(this)}` });
  }

  get isConnected() {
    return this.#socket !== undefined && this.#socket.machine.run === this.#socket.run;
  }

  get canSend() {
    return this.isConnected && !this.#socket.run.clock.paused;
  }

  get version() {
    return this.#socket.run.version;
  }

  connect(machine) {
    const { run } = machine;
    const connectionId = `${this.id}, socket ${++this.#sockets}`;
    const socket = this.#socket = { machine, run, connectionId };
    const sink = {
      bufferedBytes: 0,
      send: (text) => {
        if (this.userId === "stranger") this.world.fault(`a stranger has heard ${text}`);
        this.world.banks.heard.add(text.slice("moved ".length));
        return true;
      },
      close: (code) => this.#socket === socket && this.leave(code),
    };
    run.cluster.registerConnection(connectionId, {}, sink);
    const hello = {
      connectionId,
      userId: this.userId,
      url: "http://localhost/",
      headers: [],
      hasMoved: false,
    };
    socket.attachment = run.node.attachments.open({ ...hello, key: `bank/${this.bank}`, sink });
    for (const [number, transfer] of this.pending) this.#send(number, transfer, transfer.sentAt);
  }

  give(transfer) {
    transfer.sentAt = this.world.clock.wallTime();
    this.pending.set(++this.#requests, transfer);
    this.#send(this.#requests, transfer);
  }

  #send(number, transfer, sentAt) {
    const socket = this.#socket;
    const origin = sentAt === undefined ? [this.id, number] : [this.id, number, sentAt];
    const ended = (outcome) => {
      if (this.#socket !== socket || !this.isConnected) return;
      this.pending.delete(number);
      this.world.banks.ended(transfer, outcome);
    };
    // Through an earlier release, a call only finds the later one while that is ready and in reach.
    if (transfer.input.memo !== undefined && this.version === 1) transfer.mayLoseMemo = true;
    socket.attachment.call(JSON.stringify({ call: "give", data: transfer.input }), origin).then(
      (reply) => ended("error" in JSON.parse(reply) ? "malformed" : "done"),
      ({ code }) => ended(code),
    );
  }

  note(id) {
    this.#socket.attachment.sendAwaited(id).then(
      () => this.world.banks.noted.push([this.bank, id]),
      () => {},
    );
  }

  leave(code = 1000) {
    if (!this.isConnected) return;
    const { run, attachment, connectionId } = this.#socket;
    this.#socket = undefined;
    queueMicrotask(() => {
      run.cluster.unregisterConnection(connectionId);
      attachment.closed([code, ""]);
    });
  }
}

export class Banks {
  pages = [];
  /** The ids of the transfers that any page has heard of. */
  heard = new Set();
  noted = [];
  #world;
  #transfers = [];
  #jobs = [];
  #serverCalls = 0;
  #largeTurns = 0;

  constructor(world) {
    this.#world = world;
  }

  kindsFor(clock, version) {
    return [["bank", bankOf(this.#world, clock, version)]];
  }

  /** Only the bank `risky` has writes that are refused, because these restart it, and only `calm` has jobs. */
  play(ready) {
    const world = this.#world;
    const machine = world.oneOf(ready);
    if (machine === undefined) return;
    if (this.pages.length === 0) {
      for (const bank of ["calm", "risky"]) {
        for (const userId of ["member", "member", "stranger"]) new Page(world, bank, userId);
      }
    }
    const page = world.oneOf(this.pages);
    const dice = world.below(100);
    if (!page.isConnected) return page.connect(machine);
    if (!page.canSend || page.userId === "stranger") return;
    if (dice < 3) page.leave(1006);
    else if (dice < 6) this.#planJob(machine);
    else if (dice < 14) page.note(`${page.id}:${++page.notes}`);
    else if (dice < 26) this.#giveAsServer(this.#newTransfer(page.bank, machine.run.version));
    else if (dice < 70) page.give(this.#newTransfer(page.bank, page.version));
  }

  #newTransfer(bank, version) {
    const world = this.#world;
    const id = `transfer ${this.#transfers.length}`;
    const isLarge = world.hasLargeTurns && bank === "calm" && this.#largeTurns < world.steps.length;
    const way = isLarge
      ? "large"
      : world.oneOf(WAYS.filter((way) => bank === "risky" || !way.endsWith("Date")));
    const memo = version === 2 ? { memo: `for ${id}` } : {};
    const input = { id, from: world.oneOf(ACCOUNTS), to: world.oneOf(ACCOUNTS), way, ...memo };
    this.#largeTurns += Number(isLarge);
    this.#transfers.push({ bank, input, sentAt: world.clock.wallTime() });
    return this.#transfers.at(-1);
  }

  /** It repeats the call with its id on any node, as long as the outcome is unknown. */
  async #giveAsServer(transfer) {
    const world = this.#world;
    const { bank, input } = transfer;
    let outcome = "timeout";
    this.#serverCalls++;
    for (
      let attempts = 0;
      attempts < 4 && !["done", "malformed", "handler-failed"].includes(outcome);
      attempts++
    ) {
      const machine = world.oneOf(
        world.running.filter(({ run }) => input.memo === undefined || run.version === 2),
      );
      const call = machine?.run.node.finder.get("bank", bank).call("give", input, { id: input.id });
      const patience = sleep(world.clock, world.oneOf([20, 200, 5_000]));
      outcome = await Promise.race([patience.then(() => "timeout"), ...call ? [outcomeOf(call)] : []]);
    }
    this.#serverCalls--;
    const isCutShort = outcome === "handler-failed" && input.way === "awaits";
    if (["done", "malformed", "handler-failed"].includes(outcome) && !isCutShort) {
      this.ended(transfer, outcome);
    }
  }

  ended(transfer, outcome) {
    const { id, way } = transfer.input;
    const isSynchronous = ["plain", "large", "throws", "refuses"].includes(way);
    const expected = way === "refuses"
      ? "malformed"
      : /throws|rejects|Date/.test(way)
      ? "handler-failed"
      : "done";
    const isTooOld = this.#world.clock.wallTime() > transfer.sentAt + 55_000;
    const mayBeLost = outcome === "node-lost" && (!isSynchronous || isTooOld);
    transfer.outcome = outcome;
    if (outcome !== expected && outcome !== "unavailable" && !mayBeLost) {
      this.#world.fault(`${id}, which ${way}, has ended with ${outcome}`);
    }
  }

  #planJob({ run }) {
    if (this.#jobs.at(-1)?.isOver === false) return;
    const job = { id: String(this.#jobs.length), isOver: false };
    this.#jobs.push(job);
    run.node.finder.get("bank", "calm").call("work", job.id).then(() => job.isPlanned = true, ({ code }) => {
      job.isOver ||= code === "unavailable";
    });
  }

  began(id) {
    const world = this.#world;
    const job = this.#jobs[id];
    if (job.upsets === world.upsets && world.isGraceful) world.fault(`the job ${id} has begun again`);
    job.upsets = world.isGraceful ? world.upsets : undefined;
  }

  finished(id) {
    this.#jobs[id].isOver = true;
  }

  /** Waits until each call has settled. Nobody may play meanwhile. */
  async settled() {
    const world = this.#world;
    await world.until("each transfer has settled", () => {
      for (const page of this.pages) {
        if (!page.isConnected && page.pending.size > 0) page.connect(world.oneOf(world.running));
      }
      return this.#serverCalls === 0 && this.pages.every(({ pending }) => pending.size === 0);
    });
  }

  async judge({ run }) {
    const world = this.#world;
    const newest = world.machines.find(({ version }) => version === 2)?.run ?? run;
    for (const bank of ["calm", "risky"]) {
      const handle = newest.node.finder.get("bank", bank);
      await world.settle(handle.call("look"));
      this.#judgeKept(bank, await world.settle(handle.storage()));
    }
    if (!this.#transfers.some(({ outcome }) => outcome === "done")) world.fault("no transfer was confirmed");
  }

  #judgeKept(bank, storage) {
    const fault = (text) => this.#world.fault(`the bank ${bank}: ${text}`);
    const coins = Object.fromEntries(ACCOUNTS.map((name) => [name, COINS]));
    for (const { input, outcome, mayLoseMemo } of this.#transfers.filter((each) => each.bank === bank)) {
      const { id, way, memo = null } = input;
      const done = storage[`done ${id}`];
      if (done === undefined) {
        if (outcome === "done" || this.heard.has(id)) fault(`${id}, which ${way}, was seen, and is lost`);
        continue;
      }
      coins[done.from]--;
      coins[done.to]++;
      if (VOID.includes(way) || outcome === "unavailable") {
        fault(`${id}, which ${way}, has failed, and is kept`);
      }
      if (done.memo !== memo && !mayLoseMemo) fault(`${id} has lost its memo`);
      if (way === "awaits" && outcome === "done" && !storage[`mailed ${id}`]) {
        fault(`${id} has ended too early`);
      }
    }
    for (const name of ACCOUNTS) if (storage[name] !== coins[name]) fault(`${name} has the wrong balance`);
    if (storage["scan 1"] !== storage["scan 2"]) fault("a large turn is kept in part");
    for (const [where, id] of this.noted) {
      if (where === bank && !storage[`note ${id}`]) fault(`${id} was acknowledged, and is lost`);
    }
    for (const { id, isPlanned } of bank === "calm" ? this.#jobs : []) {
      if (isPlanned && !storage[`job ${id}`]) fault(`the job ${id} is not done`);
    }
    const seat = Object.keys(storage).find((key) => key.startsWith("seat "));
    if (seat !== undefined) fault(`the ${seat} is still taken`);
  }
}

function outcomeOf(call) {
  return call.then(() => "done", ({ code }) => code);
}
