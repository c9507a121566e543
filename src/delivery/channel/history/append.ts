import { offsetOfAppend } from "../../../store/log/refusals.ts";
import type { Append, LogSettings, Written } from "../../../store/log/store.ts";
import type { Published } from "../../../protocol/values.ts";
import { offsetOfRepeated } from "./once.ts";

/** The write of one publication. It is no literal, because it waits for the store: see "Garbage" in src/lib/README.md. */
export class HistoryAppend implements Append {
  readonly kind = "append";
  readonly entries: readonly Uint8Array[];
  readonly settings: LogSettings;
  readonly replacesSettings = true;
  readonly producer: Append["producer"];
  readonly once: Append["once"];
  readonly isFromClient: boolean;

  constructor(
    entry: Uint8Array,
    settings: LogSettings,
    producer: Append["producer"],
    once: Append["once"],
    isFromClient: boolean,
  ) {
    this.entries = Array.of(entry);
    this.settings = settings;
    this.producer = producer;
    this.once = once;
    this.isFromClient = isFromClient;
  }

  /** Throws if the store has refused the write. `action` completes "cannot …" in the error. */
  resultOf(written: Written, action: () => string): Published {
    const { outcome, producer: earlier } = written, { once } = this;
    const offset = outcome === "done"
      ? written.offset
      : once !== undefined && outcome === "duplicate" && earlier !== undefined
      ? offsetOfRepeated(earlier, once, action())
      : offsetOfAppend(written, action(), this.producer);
    return offset === undefined ? { connections: 0, unknown: 0 } : { connections: 0, unknown: 0, offset };
  }
}
