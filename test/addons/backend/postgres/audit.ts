/** Compares the backends with the histories, and the histories with what the users and the application were told. */
import { expect } from "bun:test";
import { Buffer } from "node:buffer";
import { until } from "../../../support/until.ts";
import { WAIT_MS } from "./fleet.ts";
import { ROOMS } from "./users.ts";

const lineOf = ({ room, offset, userId, data }) =>
  `${room} ${offset} ${userId} ${typeof data === "string" ? JSON.stringify(data) : data.toString("hex")}`;
const byRoom = (messages) => messages.toSorted((one, other) => one.room.localeCompare(other.room));
const withoutNul = (message) =>
  typeof message.data === "string" ? { ...message, data: message.data.replaceAll("\0", "\uFFFD") } : message;

/** Returns where two lists first differ, or undefined if they are equal. */
function difference(what, found, wanted) {
  const at = (found.length > wanted.length ? found : wanted).findIndex((_, at) => found[at] !== wanted[at]);
  if (at < 0) return undefined;
  return `${what}: ${found.length} for ${wanted.length} expected; at ${at} is ${found[at]}, not ${
    wanted[at]
  }`;
}

export class Audit {
  counts = { checkpoints: 0, kept: 0, outboxRows: 0, presenceChanges: 0, staysChecked: 0 };
  #world;
  /** For each backend, how many of its changes of presence belong to earlier rounds. */
  #checked = { PostgreSQL: 0, webhook: 0 };

  /** `world` has `fleet`, `tables`, `hook`, `users` and `announcer`. */
  constructor(world) {
    this.#world = world;
  }

  /** Must be called while nobody acts. Waits until the backends have caught up. */
  async checkpoint() {
    const { users, hook } = this.#world;
    let seen;
    await users.settle();
    await until(
      "the backends to catch up",
      async () => (seen = await this.#look()).lag === undefined,
      WAIT_MS,
    )
      .catch((cause) => Promise.reject(new Error(`${cause.message}; ${seen?.lag}`, { cause })));
    this.#checkChat(seen.kept.filter(({ userId }) => userId !== null));
    await this.#checkOutbox(seen.kept.filter(({ userId }) => userId === null));
    for (const [name, backend] of Object.entries(seen.backends)) this.#checkPresence(name, backend);
    expect(hook.complaints).toEqual([]);
    this.counts.checkpoints++;
    this.counts.kept = seen.kept.length;
    this.counts.presenceChanges = seen.backends.PostgreSQL.changes.length;
    this.counts.staysChecked += users.online.filter((userId) => !users.away.has(userId)).length;
  }

  async #look() {
    const { fleet, tables, hook, users } = this.#world, kept = [];
    if ((await tables.rows("SELECT id FROM flotilla_outbox")).length > 0) {
      return { lag: "the outbox has rows" };
    }
    for (const room of ROOMS) {
      const { messages } = await fleet.insist(`/api/channels/${room}/history?last=10000`);
      for (const { offset, userId, text, base64 } of messages) {
        kept.push({ room, offset, userId, data: text ?? Buffer.from(base64, "base64") });
      }
    }
    const backends = { PostgreSQL: await tables.read(), webhook: hook.read() };
    const wanted = { PostgreSQL: kept.map(withoutNul), webhook: kept };
    const lag = Object.entries(backends).flatMap(([name, { messages, online }]) => [
      difference(`the messages of ${name}`, byRoom(messages).map(lineOf), wanted[name].map(lineOf)),
      difference(`who is online for ${name}`, online.toSorted(), users.online.toSorted()),
    ]).find(Boolean);
    return { lag, kept, backends };
  }

  /** A message without an acknowledgement may be kept or not, but not twice. */
  #checkChat(kept) {
    const { said, deleted } = this.#world.users, numbers = new Set();
    for (const message of kept) {
      const number = Number(/^said (\d+)/.exec(message.data.toString())?.[1]);
      expect({ number, isTwice: numbers.has(number), isDeleted: deleted.has(number) })
        .toEqual({ number, isTwice: false, isDeleted: false });
      expect(lineOf(message)).toBe(lineOf({ offset: message.offset, ...said.get(number) }));
      numbers.add(number);
    }
    const lost = [...said.values()]
      .filter(({ number, isAcknowledged }) => isAcknowledged && !deleted.has(number) && !numbers.has(number));
    expect({ lost }).toEqual({ lost: [] });
  }

  async #checkOutbox(published) {
    const { tables, announcer } = this.#world,
      rows = await tables.rows("SELECT room, text FROM announcements");
    expect(difference(
      "the publications of the outbox",
      published.map(({ room, data }) => `${room} ${data}`).sort(),
      rows.map(({ room, text }) => `${room} ${text}`).sort(),
    )).toBeUndefined();
    const texts = new Set(published.map(({ data }) => data));
    expect([...announcer.committed].filter((text) => !texts.has(text))).toEqual([]);
    expect([...announcer.rolledBack].filter((text) => texts.has(text))).toEqual([]);
    this.counts.outboxRows = rows.length;
  }

  #checkPresence(name, { changes, gaps }) {
    const { away } = this.#world.users, latest = new Map(), repeated = [];
    for (const change of changes) {
      if (change.isOnline === (latest.get(change.userId) ?? false)) repeated.push(change);
      latest.set(change.userId, change.isOnline);
    }
    const falselyOffline = changes.slice(this.#checked[name])
      .filter(({ userId, isOnline }) => !isOnline && !away.has(userId));
    expect({ name, gaps, repeated, falselyOffline }).toEqual({
      name,
      gaps: 0,
      repeated: [],
      falselyOffline: [],
    });
    this.#checked[name] = changes.length;
  }
}
