/** Keeps the truth of the night. One speaker numbers the messages of each topic, so a reader can be judged as it leaves. */
import { until } from "../support/until.ts";

export const WAIT_MS = 60_000;

export class Topic {
  /** The highest numbers that were handed to a node, and that were acknowledged. */
  sent = 0;
  kept = 0;
  /** The numbers whose publication has failed. They may arrive late, or never. */
  doubtful = new Set();

  constructor(name) {
    this.name = name;
  }

  /** `publish(text)` resolves with whether the message was acknowledged. */
  async speak(publish) {
    const number = ++this.sent;
    if (await publish(`${number}`)) this.kept = number;
    else this.doubtful.add(number);
  }
}

/** What one reader has got of a topic with a history. It is created before the reader subscribes. */
export class Reading {
  #numbers = [];
  /** For each alarm, how many messages had been sent. */
  #alarms = [];
  /** The first number that the reader may get, and the first that it must get. */
  #earliest;
  #first = Infinity;

  constructor(topic, counts) {
    Object.assign(this, { topic, counts }).#earliest = topic.kept + 1;
  }

  get hasBegun() {
    return this.#first !== Infinity;
  }

  /** The reader has its position, so it is owed all later messages. */
  begin(first = this.topic.sent + 1) {
    if (!this.hasBegun) this.#first = first;
  }

  /** Ignores what visitors say. */
  got = (text) => void (/^\d+$/.test(text) && this.#numbers.push(Number(text)));

  told = () => void this.#alarms.push(this.topic.sent);

  /** Waits for the newest message, unless `isOver()`, and throws if anything is wrong up to there. */
  async settle(isOver = () => false) {
    const { name, kept, doubtful } = this.topic, newest = () => this.#numbers.at(-1) ?? 0;
    await until(`${kept} in ${name}`, () => kept < this.#first || newest() >= kept || isOver(), WAIT_MS);
    const numbers = this.#numbers.filter((number) => !doubtful.has(number)), has = new Set(this.#numbers);
    const lacking = [];
    for (let number = this.#earliest; number <= newest(); number++) {
      if (!has.has(number)) lacking.push(number);
    }
    const missed = lacking.filter((number) => number >= this.#first && !doubtful.has(number));
    const untold = missed.filter((number) => number > (this.#alarms.at(-1) ?? 0));
    const disorder = numbers.findIndex((number, at) => number <= numbers[at - 1]);
    if (untold.length > 0) throw new Violation(`was not told that it lacks ${untold.slice(0, 9)} in ${name}`);
    if (disorder >= 0) throw new Violation(`got ${numbers.slice(disorder - 1, disorder + 1)} in ${name}`);
    if (this.#alarms.length > 0 && lacking.length === 0) throw new Violation(`got a false alarm in ${name}`);
    this.counts.messages += numbers.length;
    this.counts.toldGaps += this.#alarms.length;
    // A regular goes on from here in the next visit.
    this.#earliest = Math.max(this.#earliest, newest() + 1);
    this.#numbers = this.#numbers.slice(-1), this.#alarms = [];
  }
}

/** What one reader has got of a topic with `latest`. */
export class Watching {
  #numbers = [];

  /** Only the SDK remembers across connections which value it has. */
  constructor(topic, mayGoBack) {
    Object.assign(this, { topic, mayGoBack });
  }

  got = (text) => void this.#numbers.push(Number(text));

  async settle() {
    const { name, kept, doubtful } = this.topic;
    await until(`${kept} in ${name}`, () => this.#numbers.at(-1) >= kept, WAIT_MS);
    const numbers = this.#numbers.filter((number) => !doubtful.has(number));
    const back = numbers.findIndex((number, at) => number <= numbers[at - 1]);
    if (back >= 0 && !this.mayGoBack) {
      throw new Violation(`got ${numbers.slice(back - 1, back + 1)} in ${name}`);
    }
  }
}

/** A broken promise. Unlike the failure of a call, no disturbance excuses it. */
export class Violation extends Error {}
