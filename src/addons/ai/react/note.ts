/** What a tab remembers across a reload: the answer that it was waiting for, or had yet to stop. */
import { isQuestionId } from "../wire.ts";
import type { AssistantSettings } from "./contract.ts";
import { objectIn } from "./line.ts";

export interface Note {
  readonly questionId: string;
  readonly isStopped: boolean;
}

/** Browsers may forbid the storage, and servers have none. A reload then resumes nothing. */
export class NoteKeeper {
  readonly #key: string;

  constructor({ userId, id }: AssistantSettings) {
    this.#key = `flotilla.answer ${JSON.stringify([String(userId ?? ""), id])}`;
  }

  read(): Note | undefined {
    try {
      const { questionId, isStopped } = objectIn(sessionStorage.getItem(this.#key)) ?? {};
      return isQuestionId(questionId) ? { questionId, isStopped: isStopped === true } : undefined;
    } catch {
      return undefined;
    }
  }

  write(note: Note): void {
    try {
      sessionStorage.setItem(this.#key, JSON.stringify(note));
    } catch {
      // See above.
    }
  }

  /** Keeps the note of a later answer. */
  remove(questionId: string | undefined): void {
    if (questionId !== undefined && this.read()?.questionId === questionId) {
      sessionStorage.removeItem(this.#key);
    }
  }
}
