/** Users who write and read on whichever node is ready, and who notice each broken promise. */
import { channelAudience } from "../../src/delivery/channel/audiences.ts";
import { publicationOf } from "../../src/delivery/channel/history/page.ts";
import { sleep } from "../../src/lib/clock.ts";
import { ZERO_OFFSET } from "../../src/lib/offset.ts";
import { dataOf } from "../../src/store/log/entry.ts";

const ROOMS = ["room:busy", "room:calm"];

export class Traffic {
  /** While true, calls may fail even on a node that stays. */
  mayFail = false;
  /** While true, readers may be told of a gap. */
  mayLose = false;
  tally = { acknowledged: 0, read: 0, gaps: 0 };
  /** The acknowledged writes that must still be there, as `room text`, or `state key`. */
  owed = new Set();
  #world;
  /** The text that anybody has seen at each offset. */
  #texts = new Map();
  #readers = ROOMS.map((room) => ({ room, offset: ZERO_OFFSET, sinceGap: [] }));
  #fault;
  #isOver = false;

  constructor(world) {
    this.#world = world;
    this.#repeat(300, (cluster, number) => this.#publish(cluster, ROOMS[0], `a${number}`));
    this.#repeat(600, (cluster, number) => this.#publish(cluster, ROOMS[0], `b${number}`));
    this.#repeat(4_000, (cluster, number) => this.#publish(cluster, ROOMS[1], `c${number}`));
    this.#repeat(2_000, async (cluster, number) => {
      await cluster.state.set(`k${number}`, "x");
      this.owed.add(`state k${number}`);
    });
    for (const reader of this.#readers) this.#repeat(500, (cluster) => this.#read(cluster, reader));
  }

  end() {
    this.#isOver = true;
  }

  demand() {
    if (this.#fault !== undefined) throw this.#fault;
  }

  /** Throws unless `cluster` has all that is `owed`, once and in order. Resolves with the offsets of each room. */
  async audit(cluster, owed = [...this.owed]) {
    const found = new Set((await cluster.state.keys({ limit: 10_000 })).map((key) => `state ${key}`));
    const offsets = {};
    for (const room of ROOMS) {
      const messages = await cluster.channel(room).history({ last: 10_000 });
      for (const { offset, data } of messages) {
        this.#saw(room, offset, data);
        if (found.has(`${room} ${data}`)) throw new Error(`${cluster.nodeId} has ${data} twice`);
        found.add(`${room} ${data}`);
      }
      offsets[room] = messages.map(({ offset }) => offset);
    }
    const lost = owed.filter((each) => !found.has(each));
    if (lost.length > 0) throw new Error(`${cluster.nodeId} lacks ${lost.length} writes, such as ${lost[0]}`);
    return offsets;
  }

  /** Throws unless each reader has got just what the history has, since it was last told of a gap. */
  async auditReaders(cluster) {
    for (const reader of this.#readers) {
      await this.#read(cluster, reader);
      const got = reader.sinceGap.join(), kept = (await this.audit(cluster))[reader.room].join();
      if (!kept.includes(got)) throw new Error(`a reader of ${reader.room} was not told of a loss`);
    }
  }

  async #repeat(pauseMsMax, call) {
    const world = this.#world;
    for (let number = 0; !this.#isOver; number++) {
      const run = world.pick(world.running.filter(({ cluster }) => cluster.ready))?.run, { mayFail } = this;
      await Promise.race([run && call(run.cluster, number), run?.ended.promise]).catch((error) => {
        if (error.code !== undefined && (mayFail || this.mayFail || run.isStopping)) return;
        this.#fault ??= new Error(`on ${run.cluster.nodeId}: ${error.message}`, { cause: error });
      });
      await sleep(world.clock, world.below(pauseMsMax));
    }
  }

  async #publish(cluster, room, text) {
    this.#saw(room, (await cluster.channel(room).publish(text)).offset, text);
    this.owed.add(`${room} ${text}`);
    this.tally.acknowledged++;
  }

  /** Asks what a returning client asks. */
  async #read(cluster, reader) {
    const { room, offset } = reader;
    const step = await cluster.node.channels.histories.after(channelAudience(room), offset, 1_000);
    if (reader.offset !== offset) return;
    if (step.isGap) {
      if (!this.mayLose) throw new Error(`a reader of ${room} was told of a gap after ${offset}`);
      this.tally.gaps++;
      reader.sinceGap = [];
    }
    for (const entry of step.entries) {
      this.#saw(room, entry.offset, dataOf(publicationOf(entry)));
      reader.sinceGap.push(entry.offset);
      this.tally.read++;
    }
    reader.offset = step.entries.at(-1)?.offset ?? step.start;
  }

  /** Writes to all rooms. A reader learns of a new era only with its first entry. */
  async stir(cluster, text) {
    for (const room of ROOMS) await this.#publish(cluster, room, text);
  }

  #saw(room, offset, text) {
    const earlier = this.#texts.get(room + offset) ?? text;
    if (earlier !== text) throw new Error(`the offset ${offset} of ${room} names ${earlier} and ${text}`);
    this.#texts.set(room + offset, text);
  }
}
