/** The typed actors of the simulation: calls, views, named alarms and versions, and an operator who repairs and erases. */
import { z } from "zod";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents } from "../../../src/addons/events/mod.ts";
import { ViewReader } from "../../../src/addons/events/views.ts";
import { sleep } from "../../../src/lib/clock.ts";

const MOVE = { input: z.string(), output: z.number() };
const events = defineEvents({
  calls: { move: MOVE, slowMove: MOVE },
  serverCalls: {
    move: MOVE,
    plan: { input: z.tuple([z.string(), z.number()]) },
    cancel: { input: z.string() },
  },
});

/** Makes a view long enough for patches. */
const RULES = "r".repeat(300);

/** Each move gets the next number of one history. Version 2 counts the stake in cents. */
function kindsFor(world, clock, version) {
  class Table extends Actor {
    static events = events;
    static version = version;
    calls = {
      move: (move) => this.#add(move),
      slowMove: async (move) => {
        await sleep(clock, 400);
        return this.#add(move);
      },
    };
    serverCalls = {
      move: (move) => this.#add(move),
      plan: ([name, time]) => {
        this.setAlarm(time, { name, data: time });
        this.#add(`plan ${name}`);
      },
      cancel: (name) => {
        this.setAlarm(null, { name });
        this.#add(`cancel ${name}`);
      },
    };
    async onStart({ storedVersion }) {
      const { storage } = this;
      const stake = version === 1 ? 1 : 100;
      if (storage.get("stake") === undefined) {
        if (world.tables.named(this.name).isErased) world.fault(`${this.name} has come back`);
        storage.set("stake", stake);
      } else if (storedVersion < version) {
        storage.set("stake", storage.get("stake") * 10);
        await storage.sync();
        await sleep(clock, 200);
        storage.set("stake", storage.get("stake") * 10);
      }
      if (storage.get("stake") !== stake) {
        world.fault(`version ${version} of ${this.name} has the stake ${storage.get("stake")}`);
      }
    }
    async onAlarm({ name, data, signal }) {
      if (this.now() < data) world.fault(`${name} has rung early`);
      await sleep(clock, data % 3_000);
      if (!signal.aborted) this.#add(`rang ${name}`);
    }
    #add(move) {
      if (typeof move !== "string") world.fault(`${this.name} has got invalid input`);
      const count = (this.storage.get("count") ?? 0) + 1;
      this.storage.set("count", count);
      this.storage.set(`move ${count}`, move);
      return count;
    }
    common() {
      const count = this.storage.get("count") ?? 0;
      return { count, move: this.storage.get(`move ${count}`), mark: this.storage.get("mark"), rules: RULES };
    }
  }
  class Private extends Table {
    view({ userId }) {
      const common = this.common();
      if (userId.startsWith("cursed") && common.count % 5 === 4) throw new Error("no view");
      // A few such views fill the window of a slow client.
      const hand = userId.startsWith("slow") ? String(common.count % 10).repeat(30_000) : "";
      return { ...common, userId, hand };
    }
  }
  class Shared extends Table {
    view() {
      return this.common();
    }
  }
  return [["private", Private], ["shared", Shared]];
}

/** What the judge knows of one actor. */
class Record {
  /** The moves that anybody has seen, by their number. */
  seen = new Map();
  plans = [];
  /** The number of the servers' calls under way, and of those whose outcome is unknown. */
  calls = 0;
  isChanging = false;
  /** Set when an erasure begins, and when it has resolved. */
  isDoomed = false;
  isErased = false;
  /** That of the latest repair. Undefined once one has failed, since it may still take effect. */
  mark = 0;

  constructor(world, kind, name) {
    Object.assign(this, { world, kind, name });
  }

  handleOn({ run }) {
    return run.node.finder.get(this.kind, this.name);
  }

  saw(count, move) {
    const earlier = this.seen.get(count) ?? move;
    if (earlier !== move) this.world.fault(`${this.name}: ${earlier} was seen as ${count}, and then ${move}`);
    this.seen.set(count, move);
  }
}

/** One connection. A slow one reads only now and then, and the view of a cursed one sometimes throws. */
class Player {
  isOpen = true;
  hasReply = false;
  pending = 0;
  reader = new ViewReader();
  #calls = 0;
  #unread = [];

  constructor(world, machine, record, trait) {
    const { run } = machine;
    const id = `${trait} ${world.tables.players.push(this)}`;
    Object.assign(this, { world, machine, run, record, trait, id });
    this.sink = {
      bufferedBytes: 0,
      send: (text) => this.#take(text),
      close: (...closing) => this.#closed(...closing),
    };
    run.cluster.registerConnection(id, {}, this.sink);
    const hello = { connectionId: id, userId: id, url: "http://localhost/", headers: [], hasMoved: false };
    this.attachment = run.node.attachments.open({
      ...hello,
      key: `${record.kind}/${record.name}`,
      sink: this.sink,
    });
    this.call("move");
  }

  #take(text) {
    if (this.trait !== "slow") {
      this.#read(text);
      return true;
    }
    if (this.#unread.push(text) === 1) this.run.clock.timer(1_500, () => this.#catchUp());
    this.sink.bufferedBytes += text.length;
    return true;
  }

  #catchUp() {
    for (const text of this.#unread.splice(0)) this.#read(text);
    this.sink.bufferedBytes = 0;
    this.sink.onDrain?.();
  }

  #read(text) {
    if (!this.isOpen) return;
    const { world, record, reader, id } = this;
    const before = reader.view?.count ?? 0;
    reader.read(text);
    const { count, move, userId, rules } = reader.view ?? {};
    if (rules !== RULES) return world.fault(`${id} has a broken view`);
    if (record.kind === "private" && userId !== id) world.fault(`${id} has seen the view of ${userId}`);
    if (count < before) world.fault(`${id} went from view ${before} to ${count}`);
    if (count > 0) record.saw(count, move);
  }

  #closed(code, reason) {
    if (!this.isOpen) return;
    const isExpected = (this.record.isDoomed && code === 1000) ||
      (this.trait === "cursed" && code === 1011) ||
      (reason.includes("higher version") && this.world.mayLackVersion);
    if (!isExpected) this.world.closed(this, code, reason);
    this.leave(code);
  }

  call(name, isValid = true) {
    const { world, record, id } = this;
    const move = `${id}:${++this.#calls}`;
    const replied = (text) => {
      const { data: count, error } = JSON.parse(text);
      this.hasReply = true;
      if (isValid !== (error === undefined)) world.fault(`${move} has the reply ${text}`);
      if (!isValid) return;
      record.saw(count, move);
      const mustHaveView = world.isGraceful && this.isOpen && this.trait === "plain";
      if (mustHaveView && !(this.reader.view?.count >= count)) world.fault(`${move} has overtaken its view`);
    };
    const failed = (thrown) => {
      const waitsForJob = thrown.code === "unavailable" && this.machine.version === 2 && world.mayLackVersion;
      const mayFail = !this.isOpen || name === "slowMove" || waitsForJob;
      if (!mayFail && this.trait !== "cursed") world.fault(`${move} has failed: ${thrown.message}`);
    };
    this.pending++;
    this.attachment.call(JSON.stringify({ call: name, data: isValid ? move : 7 }))
      .then(replied, failed)
      .finally(() => this.pending--);
  }

  leave(code = 1000) {
    this.isOpen = false;
    queueMicrotask(() => {
      this.run.cluster.unregisterConnection(this.id);
      this.attachment.closed([code, ""]);
    });
  }
}

export class Tables {
  players = [];
  #world;
  #records = new Map();
  /** Those at which players play. */
  #current;
  #numbers = 0;

  constructor(world) {
    this.#world = world;
    this.#current = ["private", "shared"].map((kind) => this.#create(kind));
  }

  kindsFor(clock, version) {
    return kindsFor(this.#world, clock, version);
  }

  named(name) {
    return this.#records.get(name);
  }

  #create(kind) {
    const record = new Record(this.#world, kind, `table ${this.#records.size}`);
    this.#records.set(record.name, record);
    return record;
  }

  get #alive() {
    return this.players.filter(({ run, machine }) => machine.run === run);
  }

  get open() {
    return this.#alive.filter(({ isOpen }) => isOpen);
  }

  /** Opens further tables on one node. */
  crowd(machine, size) {
    for (let count = 0; count < size; count++) {
      new Player(this.#world, machine, this.#create("shared"), "plain");
    }
  }

  /** `ready` are the machines that take clients. */
  play(ready) {
    const world = this.#world;
    const machine = world.oneOf(ready);
    const record = world.oneOf(this.#current);
    const playing = this.open.filter((player) => player.record === record);
    const player = world.oneOf(world.below(8) === 0 ? this.open : playing);
    const dice = world.below(100);
    if (machine === undefined) return;
    if (playing.length < 3) {
      new Player(world, machine, record, world.oneOf(["plain", "plain", "slow", "cursed"]));
    } else if (dice < 2) this.#erase(record, machine);
    else if (dice < 5) this.#repair(record, machine);
    else if (dice < 15) this.#call(record, machine, dice);
    else if (player === undefined || player.run.clock.paused || dice >= 65) return;
    else if (dice < 17) player.leave();
    else player.call(dice < 30 ? "slowMove" : "move", dice !== 64);
  }

  #call(record, machine, dice) {
    const world = this.#world;
    const handle = record.handleOn(machine);
    const name = `server ${++this.#numbers}`;
    const call = async () => {
      if (dice < 8) return record.saw(await handle.call("move", name), name);
      if (dice < 10 && record.plans.length > 0) return await handle.call("cancel", record.plans.pop());
      record.plans.push(name);
      await handle.call("plan", [
        name,
        Math.ceil(world.clock.wallTime()) + world.below(dice < 14 ? 3_000 : 30_000),
      ]);
    };
    record.calls++;
    call().then(() => record.calls--, () => {});
  }

  #repair(record, machine) {
    if (record.isChanging || record.mark === undefined) return;
    const mark = record.mark + 1;
    record.isChanging = true;
    record.mark = undefined;
    record.handleOn(machine).repair({ set: { mark } })
      .then(() => record.mark = mark, () => {})
      .finally(() => record.isChanging = false);
  }

  /** A call or a new client that is under way may rightly create the actor again. */
  #erase(record, machine) {
    const isAwaited = this.open.some((player) => player.record === record && !player.hasReply);
    if (record.calls > 0 || isAwaited) return;
    record.isDoomed = true;
    this.#current[this.#current.indexOf(record)] = this.#create(record.kind);
    record.handleOn(machine).erase().then(() => record.isErased = true, () => {});
  }

  /** Waits until each call has settled, and each client has the newest view. Nobody may play meanwhile. */
  async settled() {
    const world = this.#world;
    await world.until("each call has settled", () => this.#alive.every(({ pending }) => pending === 0));
    await world.until("the erased have no clients", () => this.open.every(({ record }) => !record.isErased));
    for (const player of this.open) {
      await world.until(`${player.id} has the newest view`, async () => {
        const { count, mark } = await world.settle(player.record.handleOn(player.machine).storage()) ?? {};
        const { view } = player.reader;
        return !player.isOpen || (view?.count === count && view?.mark === mark);
      });
    }
  }

  async judge(machine) {
    for (const record of this.#records.values()) {
      const stored = await this.#world.settle(record.handleOn(machine).inspect());
      if (record.isErased && stored !== undefined) {
        this.#world.fault(`${record.name} was erased, and is there`);
      }
      if (!record.isDoomed) this.#judgeKept(record, stored ?? { storage: {}, alarms: [] });
    }
  }

  #judgeKept({ name, seen, mark }, { storage, alarms }) {
    const fault = (text) => this.#world.fault(`${name}: ${text}`);
    const history = Array.from({ length: storage.count ?? 0 }, (_, at) => storage[`move ${at + 1}`]);
    for (const [count, move] of seen) {
      if (history[count - 1] !== move) fault(`${move} was seen as ${count}, and taken back`);
    }
    for (const [at, move] of history.entries()) {
      const [, verb, alarm] = /^(plan|cancel|rang) (.*)/.exec(move) ?? [];
      const later = history.slice(at + 1);
      const isPlanned = history.slice(0, at).includes(`plan ${alarm}`);
      if (verb !== "rang" && later.includes(move)) fault(`${move} counts twice`);
      if (verb === "cancel" && isPlanned && later.includes(`rang ${alarm}`)) {
        fault(`${alarm} has rung after its cancel`);
      }
      if (verb === "plan" && !later.includes(`rang ${alarm}`) && !later.includes(`cancel ${alarm}`)) {
        fault(`${alarm} has not rung`);
      }
    }
    if (alarms.length > 0) fault(`the alarm ${alarms[0].name} is left`);
    if (mark !== undefined && (storage.mark ?? 0) !== mark) fault(`the repair ${mark} is lost`);
  }
}
