/** Keeps the truth: what was acknowledged, and what each reader has got and was told. */

/** For how many of its checks a step that may lose writes excuses a reader's alarms. Consumers hear late. */
const EXCUSED_CHECKS = 2;

export const idOf = (text) => Number(/^m(\d+)/.exec(text)?.[1]);

export class Judge {
  records = [];
  counts;
  /** By id: `{ topic, isAcknowledged }`. The ids also serve as the time. */
  #messages = [];
  #searchedTo = 0;

  constructor(counts) {
    this.counts = Object.assign(counts, { acknowledged: 0, missed: 0, alarms: 0 });
  }

  /** Calls `write` with a new text. Never rejects. */
  async publish(topic, write, bytes = 0) {
    const message = { topic, isAcknowledged: false }, id = this.#messages.push(message) - 1;
    message.isAcknowledged = await write(`m${id} `.padEnd(bytes, "x")).then(() => true, () => false);
    if (message.isAcknowledged) this.counts.acknowledged++;
  }

  /** Returns the record of a reader that has begun before any message of its `topics`. */
  record(name, topics, traits = {}) {
    const record = {
      name,
      topics,
      ...traits,
      has: new Set(),
      repeated: [],
      /** For each alarm since the last check, how many messages had been published. */
      alarms: [],
      checkedTo: 0,
      excuses: 0,
      got: (text) => {
        const id = idOf(text);
        // A reader that keeps the offset of a message from before a loss is told again when it resumes there.
        if (id >= record.lossAt) record.lossAt = undefined;
        if (record.has.has(id)) record.repeated.push(id);
        record.has.add(id);
      },
      told: () => {
        if (record.lossAt !== undefined) record.excuses ||= 1;
        record.alarms.push(this.#messages.length);
      },
    };
    this.records.push(record);
    return record;
  }

  /** Must be called after a step for which the design allows alarms. */
  excuse() {
    for (const record of this.records) {
      record.excuses = EXCUSED_CHECKS;
      if (record.keepsOffsets) record.lossAt = this.#messages.length;
    }
  }

  /** Returns the ids that were acknowledged in `topics` since the last call, and are not `kept`. */
  lost(topics, kept) {
    const lost = this.#missing({ topics, has: kept, checkedTo: this.#searchedTo });
    this.#searchedTo = this.#messages.length;
    return lost;
  }

  /** Says what a reader still has to get or to hear, if anything. `kept` has the ids that the store has now. */
  owed(record, kept) {
    const missing = this.#missing(record), left = missing.filter((id) => kept.has(id));
    // A client of Centrifugo knows only the number of its last message, which may stand for another after a loss.
    if (left.length > 0 && !(record.countsOnly && record.excuses > 0 && record.alarms.length > 0)) {
      return `${record.name} lacks the kept messages ${left.slice(0, 9)}`;
    }
    const untold = missing.filter((id) => id >= (record.alarms.at(-1) ?? 0));
    return untold.length > 0 ? `${record.name} was not told that it lacks ${untold.slice(0, 9)}` : undefined;
  }

  /** Closes the account of a reader that is owed nothing. Says what was wrong, if anything. */
  check(record) {
    const { name, alarms, repeated, excuses } = record, missed = this.#missing(record).length;
    const isExcused = excuses > 0;
    this.counts.missed += missed;
    this.counts.alarms += alarms.length;
    Object.assign(record, { alarms: [], repeated: [], checkedTo: this.#messages.length });
    record.excuses = Math.max(excuses - 1, 0);
    if (alarms.length > 0 && missed === 0 && !isExcused) return `${name} got a false alarm`;
    if (repeated.length === 0 || record.mayRepeat || (record.countsOnly && isExcused)) return undefined;
    return `${name} got ${repeated.slice(0, 9)} twice`;
  }

  #missing({ topics, has, checkedTo }) {
    return this.#messages.slice(checkedTo).flatMap(({ topic, isAcknowledged }, at) =>
      isAcknowledged && topics.includes(topic) && !has.has(checkedTo + at) ? [checkedTo + at] : []
    );
  }
}
