import process from "node:process";
import { bytesText } from "../src/node/observe/rates.ts";

const WIDTH = 30;
const DRAW_MS = 100;

/** A progress bar on the standard error, if that is a terminal. */
export class ProgressBar {
  readonly #startedAt = Date.now();
  #drawnAt = 0;
  #share = 0;
  #text = "";

  show(done: number, total: number | undefined, text: string): void {
    this.#share = total ? Math.min(done / total, 1) : 0;
    this.#text = text;
    if (Date.now() - this.#drawnAt > DRAW_MS) this.#draw("");
  }

  showBytes(bytes: number, totalBytes: number | undefined): void {
    const rate = bytes * 1_000 / Math.max(Date.now() - this.#startedAt, 1);
    this.show(bytes, totalBytes, `${bytesText(bytes)}, ${bytesText(rate)}/s`);
  }

  /** Leaves the last state on its line, and draws no more. */
  end(): void {
    if (this.#text !== "") this.#draw("\n");
    this.#drawnAt = Infinity;
  }

  #draw(ending: string): void {
    const bar = "█".repeat(Math.round(this.#share * WIDTH)).padEnd(WIDTH, "░");
    if (process.stderr.isTTY) process.stderr.write(`\r${bar} ${this.#text}\x1b[K${ending}`);
    this.#drawnAt = Date.now();
  }
}
