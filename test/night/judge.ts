/** Keeps the truth of the night. One speaker numbers the messages of each topic, so a reader can be judged as it leaves. */
import { until } from "../support/until.ts";

export const WAIT_MS = 60_000;
/** The SDK tells of a gap only when it has caught up, so an alarm may be this many messages late. */
const ALARM_DELAY_MAX = 5;

const isAbout = (gapAt, alarmAt) => alarmAt >= gapAt && alarmAt <= gapAt + ALARM_DELAY_MAX;
const isAwaited = ({ isUntold, later }) => isUntold && later <= ALARM_DELAY_MAX;

export class Topic {
  /** The highest numbers that were handed to a node, and that were acknowledged. */
  sent = 0;
  kept = 0;
  /** The numbers whose publication has failed. They may arrive late, or never. */
  doubtful = new Set();

  constructor(name) {
    this.name = name;
  }

  /** Calls `publish` with the next text, and rejects if that does. */
  async speak(publish) {
    const number = ++this.sent;
    try {
      await publish(this.textOf(number));
      this.kept = number;
    } catch (thrown) {
      this.doubtful.add(number);
      throw thrown;
    }
  }

  textOf(number) {
    return `${number}@${this.name}`;
  }

  /** Returns the number of a speaker's text, and undefined for what a visitor has said. */
  numberIn(text) {
    const number = Number.parseInt(text);
    return text === this.textOf(number) ? number : undefined;
  }

  /** Throws if a reader has got a number twice, or acknowledged ones in the wrong order. */
  expectOrder(numbers) {
    const sure = numbers.filter((number) => !this.doubtful.has(number));
    const back = sure.findIndex((number, at) => number < sure[at - 1]);
    if (back >= 0) throw new Violation(`got ${sure.slice(back - 1, back + 1)} in ${this.name}`);
    if (new Set(numbers).size < numbers.length) throw new Violation(`got a message of ${this.name} twice`);
  }
}

/** What one reader has got of a topic with a history. It is created before the reader subscribes. */
export class Reading {
  #numbers = [];
  /** For each alarm, how many numbers the reader had got. */
  #alarms = [];
  /** The next number that the reader may get, and the first that it must get. */
  #next;
  #first = Infinity;

  constructor(topic, counts) {
    Object.assign(this, { topic, counts }).#next = topic.kept + 1;
  }

  get hasBegun() {
    return this.#first !== Infinity;
  }

  /** The reader has its position, so it is owed all later messages. */
  begin(first = this.topic.sent + 1) {
    if (!this.hasBegun) this.#first = first;
  }

  got = (text) => {
    const number = this.topic.numberIn(text);
    if (number !== undefined) this.#numbers.push(number);
  };

  told = () => void this.#alarms.push(this.#numbers.length);

  /** Waits for the newest message, unless `isOver()`, and throws if anything is wrong up to there. */
  async settle(isOver = () => false) {
    const { name, kept } = this.topic, numbers = this.#numbers, alarms = this.#alarms;
    // Only the message after an alarm shows whether something is missing.
    const hasAll = () => (kept < this.#first || numbers.at(-1) >= kept) && alarms.at(-1) !== numbers.length;
    await until(`${kept} in ${name}`, () => (hasAll() && !this.#gaps().some(isAwaited)) || isOver(), WAIT_MS);
    this.topic.expectOrder(numbers);
    const gaps = this.#gaps(), untold = gaps.find(({ isUntold }) => isUntold);
    if (untold) throw new Violation(`was not told that it lacks ${untold.missed.slice(0, 9)} in ${name}`);
    if (alarms.some((alarm) => !gaps.some(({ at }) => isAbout(at, alarm)))) {
      throw new Violation(`got a false alarm in ${name}`);
    }
    this.#next = numbers.reduce((next, number) => Math.max(next, number + 1), this.#next);
    this.counts.messages += numbers.length;
    this.counts.toldGaps += alarms.length;
    // A regular goes on from here in the next visit.
    this.#numbers = numbers.slice(-1), this.#alarms = [];
  }

  /** Lists where numbers are lacking. Those that the reader was owed are `missed`. */
  #gaps() {
    let next = this.#next;
    return this.#numbers.flatMap((number, at) => {
      const lacking = Array.from({ length: number - next }, (_, index) => next + index);
      const missed = lacking.filter((each) => each >= this.#first && !this.topic.doubtful.has(each));
      const isUntold = missed.length > 0 && !this.#alarms.some((alarm) => isAbout(at, alarm));
      next = Math.max(next, number + 1);
      return lacking.length > 0 ? { at, missed, isUntold, later: this.#numbers.length - at } : [];
    });
  }
}

/** What one reader has got of a topic with `latest`. */
export class Watching {
  #numbers = [];

  /** Only the SDK remembers across connections which value it has. */
  constructor(topic, mayGoBack) {
    Object.assign(this, { topic, mayGoBack });
  }

  got = (text) => void this.#numbers.push(this.topic.numberIn(text));

  async settle() {
    const { name, kept } = this.topic;
    await until(`${kept} in ${name}`, () => this.#numbers.at(-1) >= kept, WAIT_MS);
    if (!this.mayGoBack) this.topic.expectOrder(this.#numbers);
  }
}

/** A broken promise. Unlike the failure of a call, no disturbance excuses it. */
export class Violation extends Error {}
