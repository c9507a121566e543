/** Publishes numbered messages one after the other, and remembers which were acknowledged. */
import { messageOf } from "./kinds.ts";

const PAUSE_MS_MAX = 800;

export class Writer {
  acknowledged = [];
  /** The messages whose publication has failed. They may be in the history all the same. */
  doubtful = [];
  #isWriting = false;
  #writing;

  start(name, publish) {
    this.#isWriting = true;
    this.#writing = (async () => {
      for (let count = 0; this.#isWriting; count++) {
        const id = `${name} ${count}`;
        await publish(messageOf(id)).then(() => this.acknowledged.push(id), () => this.doubtful.push(id));
        await new Promise((resolve) => setTimeout(resolve, Math.random() * PAUSE_MS_MAX));
      }
    })();
  }

  async stop() {
    this.#isWriting = false;
    await this.#writing;
  }
}
