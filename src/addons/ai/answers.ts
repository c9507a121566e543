/**
 * Keeps the answers of chats. Each answer is the log `chats/KEY/ID`, with one chunk in each entry. The log `chats/KEY`
 * names the latest ones. The key is a digest of the user and the chat's id, so no user can reach another's chat. If the
 * question has an id, `ID` begins with it and a dot.
 */
import type { UIMessage, UIMessageChunk } from "ai";
import type { Cluster } from "../../node/contract.ts";
import { hex, utf8 } from "../../lib/bytes.ts";
import type { Log } from "../../store/log/contract.ts";
import { chunksOf } from "./earlier_parts.ts";

/** Begins an entry that only a page that resumes needs. */
export const FOR_RESUMING = "+";

/** How many of a chat's answers can be found by the id of their question. */
const INDEXED_ANSWERS = 16;

/** Returns the id of the question that the log answers, if that had one. */
export function questionIdOf({ name }: Log): string | undefined {
  return /\/(\w+)\.[^/]+$/.exec(name)?.[1];
}

export class ChatAnswers {
  readonly #cluster: Pick<Cluster, "log">;
  readonly #index: Log;

  constructor(cluster: Pick<Cluster, "log">, key: string) {
    this.#cluster = cluster;
    this.#index = cluster.log(`chats/${key}`);
  }

  static async of(
    cluster: Pick<Cluster, "log">,
    userId: string | undefined,
    chatId: string,
  ): Promise<ChatAnswers> {
    const digest = await crypto.subtle.digest("SHA-256", utf8(JSON.stringify([userId, chatId])));
    return new ChatAnswers(cluster, hex(new Uint8Array(digest, 0, 16)));
  }

  /** Resolves with the latest answer if it is still kept. With `questionId`, only answers to that question count. */
  async latest(questionId?: string): Promise<{ readonly log: Log; readonly isOpen: boolean } | undefined> {
    const entry = (await this.#index.last(INDEXED_ANSWERS))
      .findLast(({ data }) => questionId === undefined || String(data).startsWith(`${questionId}.`));
    const log = entry && this.#cluster.log(`${this.#index.name}/${entry.data}`), info = await log?.info();
    return log && info && { log, isOpen: info.state === "open" };
  }

  /** Makes a new answer the latest one, and stops the one before it. The caller must end `writable`. */
  async begin(
    ttlMs: number,
    questionId?: string,
  ): Promise<{ readonly log: Log; readonly writable: WritableStream<string> }> {
    const id = (questionId === undefined ? "" : `${questionId}.`) + crypto.randomUUID();
    const log = this.#cluster.log(`${this.#index.name}/${id}`);
    const [earlier] = await Promise.all([
      this.latest(),
      this.#index.create({ ttlMs, retain: { entries: INDEXED_ANSWERS } }),
    ]);
    const writable = log.writable({ ttlMs });
    try {
      await Promise.all([this.#index.append(id), earlier?.isOpen && earlier.log.stop()]);
    } catch (thrown) {
      void writable.abort().catch(() => {});
      throw thrown;
    }
    return { log, writable };
  }
}

/**
 * Turns chunks into entries. Makes the first one a `start` with the id of the message, because a page that resumes
 * would otherwise show the answer twice.
 */
export function entriesFor(messages: readonly UIMessage[]): TransformStream<UIMessageChunk, string> {
  const last = messages.at(-1);
  let hasStarted = false;
  return new TransformStream({
    transform(chunk, controller) {
      if (!hasStarted) {
        hasStarted = true;
        const start = chunk.type === "start" ? chunk : { type: "start" as const };
        const messageId = start.messageId ?? (last?.role === "assistant" ? last.id : crypto.randomUUID());
        controller.enqueue(JSON.stringify({ ...start, messageId }));
        for (const earlier of last?.role === "assistant" && last.id === messageId ? chunksOf(last) : []) {
          controller.enqueue(FOR_RESUMING + JSON.stringify(earlier));
        }
        if (start === chunk) return;
      }
      controller.enqueue(JSON.stringify(chunk));
    },
  });
}
