/** Publishes the rows of a batch all at once, and keeps the order of each channel even if some fail. */
import { hex } from "../../lib/bytes.ts";
import { FlotillaError, hasCode, reasonOf } from "../../lib/errors.ts";
import type { Node } from "../../node/node.ts";
import type { Row, Settled } from "./table.ts";

/** Ends a batch before its reader counts as silent. */
const PUBLISH_TIMEOUT_MS = 5_000;

export interface Outcome extends Settled {
  /** The first error that may pass, such as that of a store which is away. */
  readonly error?: unknown;
}

export class Batches {
  readonly #node: Node;
  readonly #producerId: string;
  #epoch = 0;

  constructor(node: Node) {
    this.#node = node;
    this.#producerId = `outbox:${hex(node.random.bytes(8))}`;
  }

  /** Never rejects. */
  async publish(rows: readonly Row[]): Promise<Outcome> {
    const epoch = ++this.#epoch, counts = new Map<string, number>();
    const attempts = await Promise.all(rows.map((row) => {
      const sequence = counts.get(row.channel) ?? 0;
      counts.set(row.channel, sequence + 1);
      return this.#publishRow(row, epoch, sequence).then(
        () => ({ row, sequence, thrown: undefined }),
        (thrown: unknown) => ({ row, sequence, thrown }),
      );
    }));

    const published: string[] = [], setAside: Settled["setAside"][number][] = [];
    /** The channels in which a row must be tried again. Their later rows stay, too, so that the last one comes last. */
    const held = new Set<string>();
    let error: unknown;
    for (const { row: { id, channel }, sequence, thrown } of attempts) {
      if (thrown === undefined) {
        if (!held.has(channel)) published.push(id);
      } else if (hasCode(thrown, "conflict") && sequence > 0) {
        // The history has not appended the row before this one. In a later batch, this row is the first.
        held.add(channel);
      } else if (isFinal(thrown)) {
        setAside.push({ id, failure: reasonOf(thrown) });
      } else {
        held.add(channel);
        error ??= thrown;
      }
    }
    return { published, setAside, error };
  }

  /** By the `sequence`, a history refuses a row unless it has appended the channel's previous row of this batch. */
  #publishRow({ channel, data, bytes, messageId }: Row, epoch: number, sequence: number): Promise<unknown> {
    const { channels, options: { messageBytesMax } } = this.#node;
    if (data === null) {
      const why = `it has ${bytes} bytes, and messageBytesMax is ${messageBytesMax}`;
      return Promise.reject(new FlotillaError("too-large", `cannot publish the row: ${why}`));
    }
    const mark = { id: this.#producerId, epoch, sequence, checksum: 0 };
    return channels.handles.publish(
      channel,
      data,
      { messageId, timeoutMs: PUBLISH_TIMEOUT_MS },
      undefined,
      mark,
    );
  }
}

/** Whether the row itself is at fault. `conflict` means that its data were changed after it was published. */
function isFinal(thrown: unknown): boolean {
  return (["invalid-option", "too-large", "conflict"] as const).some((code) => hasCode(thrown, code));
}
