/** Reads the log of a worker while the worker writes it. */
import { closeSync, existsSync, openSync, readSync } from "node:fs";
import type { Held } from "./held.ts";

export interface End {
  readonly to: string;
  readonly number: number;
  readonly outcome: string;
}

const PIECE_BYTES = 1_048_576;

/** The log of one worker. All runs of the worker append to the same file. */
export class WorkerLog {
  readonly path: string;
  readonly #ends: End[] = [];
  /** All log lines except outcomes and call counts. Examples: `up b`, `down b timeout`. */
  readonly #others: string[] = [];
  #highest = 0;
  /** How many calls the worker made before its latest restart. */
  #earlierCalls = 0;
  #calls = 0;
  #read = 0;
  /** The beginning of a line that is not complete yet. */
  #rest = "";

  constructor(path: string) {
    this.path = path;
  }

  ends(): readonly End[] {
    this.#catchUp();
    return this.#ends;
  }

  /** Returns the highest message number whose outcome was logged. */
  highest(): number {
    this.#catchUp();
    return this.#highest;
  }

  /** Returns how many calls were made in all runs, including unfinished calls. */
  calls(): number {
    this.#catchUp();
    return this.#earlierCalls + this.#calls;
  }

  /**
   * Returns the log lines that start with `beginning`. Skips lines that report an outcome or a call count.
   */
  lines(beginning: string): string[] {
    this.#catchUp();
    return this.#others.filter((line) => line.startsWith(beginning));
  }

  /**
   * Returns the worker's latest report of its resource usage. `when` selects the kind of report: "held" for
   * one that a client requested, "stopped" for the one written at shutdown.
   */
  held(when: "held" | "stopped"): Held | undefined {
    const line = this.lines(`${when} {`).at(-1);
    return line === undefined ? undefined : JSON.parse(line.slice(when.length)) as Held;
  }

  #catchUp(): void {
    if (!existsSync(this.path)) return;
    const file = openSync(this.path, "r");
    const piece = new Uint8Array(PIECE_BYTES);
    for (;;) {
      const bytes = readSync(file, piece, 0, piece.byteLength, this.#read);
      if (bytes === 0) break;
      this.#read += bytes;
      // Workers write only ASCII, so no character is split between two reads.
      const lines = (this.#rest + new TextDecoder().decode(piece.subarray(0, bytes))).split("\n");
      this.#rest = lines.pop() ?? "";
      for (const line of lines) this.#take(line);
    }
    closeSync(file);
  }

  #take(line: string): void {
    const end = line.match(/^end (.+) (\d+) (\S+)$/);
    if (end !== null) {
      const number = Number(end[2]);
      this.#highest = Math.max(this.#highest, number);
      this.#ends.push({ to: end[1] as string, number, outcome: end[3] as string });
      return;
    }
    const calls = line.match(/^calls (\d+)$/);
    if (calls === null) return void (line !== "" && this.#others.push(line));
    // A lower count means that the worker has restarted and counts from zero again.
    if (Number(calls[1]) < this.#calls) this.#earlierCalls += this.#calls;
    this.#calls = Number(calls[1]);
  }
}
