import { type Bytes, equalBytes } from "../../lib/bytes.ts";
import type { Context } from "./context.ts";
import { readLog } from "./reader.ts";
import { PREFIX } from "./records.ts";
import { type Editor, isEmptyContext, type Stamps } from "./stamps.ts";

/** Resolves with undefined if a document's log has no stamp that this node can open. */
export async function lastEditorInLog(
  { cluster, stamps }: Context,
  name: string,
): Promise<Editor | undefined> {
  const { stamp } = await readLog(cluster.node.logs.store, PREFIX + name);
  return await stamps.open(name, stamp);
}

/** Knows who has edited one copy's document last, on any node. An empty context never replaces another one. */
export class LastEditor {
  /** The latest that this copy has written, or has read from another. */
  stamp: Bytes | undefined;
  readonly #stamps: Stamps;
  readonly #name: string;
  readonly #stampInLog: () => Bytes | undefined;
  /** The context with which the copy was loaded. It stands in until somebody edits. */
  readonly #loader: unknown;
  /** The context of the latest edit that waits for the writer. */
  #waiting: unknown;

  constructor(stamps: Stamps, name: string, loader: unknown, stampInLog: () => Bytes | undefined) {
    this.#stamps = stamps;
    this.#name = name;
    this.#loader = loader;
    this.#stampInLog = stampInLog;
  }

  edited(context: unknown): void {
    if (!isEmptyContext(context)) this.#waiting = context;
  }

  /** Resolves with the stamp for the next record, unless the log has that as its latest. */
  async stampIfNew(): Promise<Bytes | undefined> {
    const context = this.#waiting;
    this.#waiting = undefined;
    const stamp = (context === undefined ? this.stamp : undefined) ??
      await this.#stamps.make(this.#name, context ?? this.#loader);
    // The reader may be behind this copy's own records, and the log may have lost them.
    const isLatest = [this.stamp, this.#stampInLog()].every((known) => known && equalBytes(known, stamp));
    this.stamp = stamp;
    return isLatest ? undefined : stamp;
  }

  /** For hooks that run without an editor. */
  async context(): Promise<unknown> {
    if (this.#waiting !== undefined) return this.#waiting;
    return (await this.#stamps.open(this.#name, this.stamp))?.context ?? this.#loader;
  }
}
