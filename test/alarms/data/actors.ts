/** Games with players, timers with alarms, and actors that sleep. */
import { Actor, actors } from "../../../src/addons/actors/mod.ts";
import { ACTORS_TOPIC } from "../../../src/node/observe/actors.ts";
import { until } from "../../support/until.ts";
import { lineTo, sdkClient, SETTLE_MS } from "../readers.ts";

const GAMES = ["1", "2", "3"];
const PLAYERS = 6;
/** For how many checks a step that may report a loss excuses `recovered: false`. */
const EXCUSED_CHECKS = 2;
/** Long enough for an election, and far shorter than the wait for a host. */
const WAKE_MS = 8_000;

/** `seen` collects what happens in all instances. */
function kindsFor(seen) {
  class Game extends Actor {
    onStart({ recovered }) {
      if (!recovered) seen.told.add(this.name);
    }
    onMessage(_connection, move) {
      this.storage.set(`move ${move}`, (this.storage.get(`move ${move}`) ?? 0) + 1);
    }
    /** The write makes an instance find out whether it still is what the store has. */
    onRequest() {
      this.storage.set("asked", true);
      return JSON.stringify(this.storage.keys("move ").map((key) => [key.slice(5), this.storage.get(key)]));
    }
  }
  class Timer extends Actor {
    onRequest(delayMs) {
      // Without the write, an instance would answer from memory with an alarm that the store has lost.
      this.storage.set("asked", true);
      if (delayMs === "") return String(this.storage.get("time") !== undefined);
      this.storage.set("time", this.now() + Number(delayMs));
      this.setAlarm(this.storage.get("time"));
    }
    onAlarm() {
      const earlyMs = this.storage.get("time") - this.now();
      if (earlyMs > 0) seen.faults.push(`timer ${this.name} has rung ${earlyMs} ms early`);
      seen.rung.add(this.name);
    }
  }
  return { game: Game, timer: Timer };
}

/** One connection. It does not reconnect, so that a close is the only way in which it is told of a loss. */
class Player {
  /** Those that the game had at the latest check, and those acknowledged since. */
  acknowledged = [];
  isClosed = false;
  #client;
  #moves = 0;

  constructor(id, game) {
    Object.assign(this, { id, game });
  }

  async connect(line) {
    try {
      this.#client = await sdkClient(line, { reconnect: false }, `/parties/game/${this.game}?user=player`);
      this.#client.on("close", () => this.isClosed = true);
    } catch {
      this.isClosed = true;
    }
  }

  /** Resolves with whether the move was acknowledged. */
  async move() {
    const number = this.#moves++;
    const outcome = await this.#client?.send(`${this.id}:${number}`, { acknowledge: true }).catch(() => {});
    if (outcome === "acknowledged") this.acknowledged.push(number);
    return outcome === "acknowledged";
  }

  close() {
    this.#client?.close();
  }
}

export function actorsAndAlarms({ site, random, signal, counts }) {
  const seen = { told: new Set(), rung: new Set(), faults: [] };
  const players = [];
  const seats = [];
  /** The acknowledged alarms that have not been checked: `{ name, dueAt, mayBeLost }`. */
  let timers = [];
  let timerCount = 0;
  let excuses = 0;
  let sleepers = [];
  Object.assign(counts, { moves: 0, lostMoves: 0, rings: 0 });
  signal.addEventListener("abort", () => {
    for (const player of players) player.close();
    for (const { line } of seats) void line[Symbol.asyncDispose]();
  });

  const ask = (node, kind, name, data = "", timeoutMs = undefined) =>
    node.actors.get(kind, name).request(data, { timeoutMs });

  async function insist(kind, name) {
    let reply;
    const answers = async () => reply = await ask(site.anyNode(), kind, name).catch(() => {});
    await until(`the actor ${kind}/${name}`, answers, SETTLE_MS);
    return JSON.parse(reply);
  }

  async function play(seat) {
    if (seat.player?.isClosed ?? true) {
      seat.player = new Player(`p${players.length}`, seat.game);
      players.push(seat.player);
      await seat.player.connect(seat.line);
    }
    if (await seat.player.move()) counts.moves++;
  }

  async function setTimer(delayMs) {
    const name = String(timerCount++);
    const isSet = await ask(site.anyNode(), "timer", name, String(delayMs)).then(() => true, () => false);
    if (isSet) timers.push({ name, dueAt: performance.now() + delayMs, mayBeLost: false });
  }

  async function judgeGame(game, mayLose) {
    const kept = new Map(await insist("game", game));
    const faults = [...kept].filter(([, times]) => times > 1).map(([move]) => `${move} counts twice`);
    let hasLost = false;
    for (const player of players.filter((each) => each.game === game)) {
      const { id, acknowledged } = player;
      const isKept = (number) => kept.has(`${id}:${number}`);
      const lost = acknowledged.filter((number) => !isKept(number));
      player.acknowledged = acknowledged.filter(isKept);
      if (lost.length === 0) continue;
      hasLost = true;
      counts.lostMoves += lost.length;
      if (!mayLose) faults.push(`the acknowledged moves ${lost.slice(0, 9)} of ${id} are lost`);
      if (player.acknowledged.some((number) => number > lost[0])) {
        faults.push(`later moves of ${id} were applied, although ${lost.slice(0, 9)} are lost`);
      }
      await until("the close", () => player.isClosed, SETTLE_MS / 4)
        .catch(() => faults.push(`${id} was not told that ${lost.slice(0, 9)} are lost`));
    }
    const wasTold = seen.told.delete(game);
    if (hasLost && !wasTold) faults.push("it has lost moves, and onStart was not told");
    if (wasTold && excuses === 0) faults.push("onStart got a false alarm");
    return faults.map((fault) => `game ${game}: ${fault}`);
  }

  async function judgeTimer({ name, mayBeLost }) {
    const hasRung = () => seen.rung.has(name);
    if (mayBeLost && !hasRung() && !await insist("timer", name)) return [];
    return await until("the alarm", hasRung, SETTLE_MS)
      .then(() => (counts.rings++, []), () => [`the alarm of timer ${name} has not rung`]);
  }

  return {
    equip(node) {
      node.actors = actors(node.cluster, kindsFor(seen));
      return { protocols: [node.actors] };
    },

    async start() {
      for (let at = 0; at < PLAYERS; at++) {
        seats.push({ game: GAMES[at % GAMES.length], line: await lineTo(site) });
      }
      await Promise.all(seats.map(play));
    },

    async before({ name }) {
      // This actor sleeps until its wake-up starts it.
      await setTimer(55_000);
      if (name !== "cutOff") return;
      sleepers = site.nodes.map(() => `sleeper ${timerCount++}`);
      await Promise.all(site.nodes.map((node, at) => ask(node, "timer", sleepers[at])));
      const hasSleeper = async ({ cluster }) => {
        const query = JSON.stringify({ prefix: "timer/sleeper", after: "", limit: 1 });
        return await cluster.requestNode(cluster.nodeId, ACTORS_TOPIC, query) !== "[]";
      };
      const areAsleep = async () => !(await Promise.all(site.nodes.map(hasSleeper))).includes(true);
      await until("the actors to sleep", areAsleep, 2 * SETTLE_MS);
    },

    act() {
      return random() < 0.05
        ? setTimer(Math.round(random() * 3_000))
        : play(seats[Math.floor(random() * seats.length)]);
    },

    burst: () => Promise.all([...seats.map(play), setTimer(1_000), setTimer(2_500)]),

    async whileCutOff() {
      await Promise.all(sleepers.map((name) =>
        ask(site.anyNode(site.connected), "timer", name, "", WAKE_MS)
          .catch(({ message }) => seen.faults.push(`a sleeping actor does not start: ${message}`))
      ));
    },

    async judge({ mayLose, mayAlarm, isLast }) {
      excuses = mayAlarm ? EXCUSED_CHECKS : Math.max(excuses - 1, 0);
      for (const timer of timers) timer.mayBeLost ||= mayLose;
      const due = timers.filter(({ dueAt }) => dueAt < performance.now() + (isLast ? 3_000 : 0));
      timers = timers.filter((timer) => !due.includes(timer));
      const found = await Promise.all([
        ...GAMES.map((game) => judgeGame(game, mayLose)),
        ...due.map(judgeTimer),
      ]);
      return [...found.flat(), ...seen.faults.splice(0)];
    },
  };
}
