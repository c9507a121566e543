/** One view of an actor, and the messages that bring it to a client. ../events/views.ts has the format. */
import { changeBetween } from "./changes.ts";
import { patchOf } from "./patches.ts";

/** A shorter view is always sent whole, because a patch would save little. */
const PATCHED_LENGTH_MIN = 256;

/** `plain` is JSON Patch. */
export type Format = "plain" | "compact";

export class View {
  readonly text: string;
  /** The number of the round in which it was computed. */
  readonly at: number;
  #value: unknown;

  constructor(text: string, at: number) {
    this.text = text;
    this.at = at;
  }

  /** Returns the message for a client that has `base`. */
  messageAfter(base: View | undefined, epoch: number, format: Format): string {
    const { text, at } = this;
    if (base !== undefined && text.length >= PATCHED_LENGTH_MIN) {
      const patch = JSON.stringify(this.#patchAfter(base, format)) ?? text;
      if (patch.length < text.length) return `{"patch":${patch},"from":${base.at},"at":${at}}`;
    }
    return `{"view":${text},"at":${at},"epoch":${epoch}}`;
  }

  #patchAfter(base: View, format: Format): object | undefined {
    const change = changeBetween(base.#parsed, this.#parsed, format === "compact");
    if (format === "compact") return { view: change };
    return change === undefined ? [] : patchOf(change, base.#parsed, this.#parsed);
  }

  get #parsed(): unknown {
    return this.#value ??= JSON.parse(this.text);
  }
}
