/** Users with SDK clients as tabs, who come, go, reconnect, write and delete. They remember what they were told. */
import { Buffer } from "node:buffer";
import { SignJWT } from "jose";
import { connect, silentLogger } from "../../../../mod.ts";
import { until } from "../../../support/until.ts";
import { SECRET, WAIT_MS } from "./fleet.ts";

export const ROOMS = ["room:0", "room:1", "room:2", "room:3", "room:4"];
/** These users never close their last tab. */
const REGULARS = ["ann", "bob", "cat", "dan"];
const VISITORS = ["eve", "fay", "gus", "hal", "Änn O'Neil", "joe"];
const TABS_MAX = 3;

export class Users {
  /** The messages that a client has tried to publish, by their number. */
  said = new Map();
  /** The numbers of the deleted messages. */
  deleted = new Set();
  /** The users who had no connection at some time since `newRound()`, and may therefore have gone offline. */
  away = new Set();
  counts = { acknowledged: 0, unacknowledged: 0, tabsOpened: 0, reconnects: 0, moves: 0 };
  #tabs = new Map([...REGULARS, ...VISITORS].map((userId) => [userId, []]));
  #pending = new Set();
  #ended = [];
  #hasCrashes = false;
  #fleet;

  constructor(fleet) {
    this.#fleet = fleet;
  }

  get online() {
    return [...this.#tabs].filter(([, tabs]) => tabs.length > 0).map(([userId]) => userId);
  }

  async arrive(dice) {
    for (const userId of [...REGULARS, ...REGULARS.slice(2), ...VISITORS]) {
      await this.#open(userId, dice.below(3));
    }
  }

  /** Without crashes, a lost connection is no reason to go offline, because the client returns within `leaveDelayMs`. */
  newRound(hasCrashes) {
    this.#hasCrashes = hasCrashes;
    this.away = new Set(VISITORS.filter((userId) => this.#tabs.get(userId).length === 0));
  }

  /** Publishes a message, without waiting for the acknowledgement. */
  say(dice) {
    const number = this.said.size, room = dice.pick(ROOMS), kind = dice.below(20);
    const { client, userId } = dice.pick([...this.#tabs.values()].flat());
    const text = `said ${number} ${["\0", "'); 😀 \\", ""][kind] ?? ""}`;
    const data = kind === 2 ? Buffer.concat([Buffer.from(text), Buffer.of(0, 0xff, 0xc0)]) : text;
    const message = { number, room, userId, data };
    this.said.set(number, message);
    const call = client.channel(room).publish(data).then(({ offset }) => {
      // The offset may be missing if the SDK had to repeat the publication.
      Object.assign(message, { isAcknowledged: true }, offset && { offset });
      this.counts.acknowledged++;
    }, () => this.counts.unacknowledged++).finally(() => this.#pending.delete(call));
    this.#pending.add(call);
  }

  /** Deletes a recent message, whose event may still be in a backlog, or any message. */
  async deleteOne(dice) {
    const message = this.said.get(this.said.size - 1 - dice.below(dice.pick([20, this.said.size + 1])));
    if (message?.offset === undefined) return;
    await this.#fleet.insist(`/api/channels/${message.room}/history/${message.offset}`, "DELETE");
    this.deleted.add(message.number);
  }

  async comeOrGo(dice) {
    const userId = dice.pick([...this.#tabs.keys()]), tabs = this.#tabs.get(userId);
    const step = dice.pick(["open", "open", "close", "leave", "reconnect"]), first = dice.below(3);
    if (step === "open") return tabs.length < TABS_MAX && await this.#open(userId, first);
    if (step === "reconnect") return tabs.at(first % tabs.length)?.client.reconnect();
    const closable = tabs.length - (REGULARS.includes(userId) ? 1 : 0);
    for (const { client } of tabs.splice(0, step === "leave" ? closable : Math.min(closable, 1))) {
      client.close();
    }
    this.#noteAbsence(userId);
  }

  /** Resolves when all calls have ended, and all tabs are connected. */
  async settle() {
    await Promise.all(this.#pending);
    const tabs = [...this.#tabs.values()].flat();
    await until("all tabs to be connected", () => {
      if (this.#ended.length > 0) {
        throw new Error(`clients have ended by themselves: ${this.#ended.join("; ")}`);
      }
      return tabs.every(({ isConnected }) => isConnected);
    }, WAIT_MS);
  }

  leave() {
    for (const [userId, tabs] of this.#tabs) {
      for (const { client } of tabs.splice(0)) client.close();
      this.away.add(userId);
    }
  }

  async #open(userId, first) {
    const token = await new SignJWT({ sub: userId, channels: { "room:*": ["subscribe", "publish"] } })
      .setProtectedHeader({ alg: "HS256" }).sign(new TextEncoder().encode(SECRET));
    const { origins } = this.#fleet,
      urls = origins.map((_, at) => `${origins[(first + at) % origins.length]}/ws`);
    let client;
    await until(`${userId} to connect`, async () => {
      client = await connect(urls, { token, logger: silentLogger, reconnectDelayMsMax: 500 })
        .catch((error) => ["node-lost", "timeout"].includes(error.code) ? undefined : Promise.reject(error));
      return client !== undefined;
    }, WAIT_MS);
    const tab = { client, userId, isConnected: true };
    client.on("close", ({ code, reason }) => {
      if (this.#tabs.get(userId).includes(tab)) this.#ended.push(`${userId} with ${code}, ${reason}`);
    });
    client.on("disconnect", () => {
      tab.isConnected = false;
      this.#noteAbsence(userId);
    });
    client.on("reconnect", ({ moved }) => {
      tab.isConnected = true;
      this.counts[moved ? "moves" : "reconnects"]++;
    });
    this.#tabs.get(userId).push(tab);
    this.counts.tabsOpened++;
  }

  #noteAbsence(userId) {
    if (!this.#tabs.get(userId).some(({ isConnected }) => isConnected || !this.#hasCrashes)) {
      this.away.add(userId);
    }
  }

  [Symbol.dispose]() {
    this.leave();
  }
}
