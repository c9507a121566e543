/** One user's agent. It writes a long answer into a log, can be cancelled, and goes on through a deploy or a crash. */
import { Actor, type ActorCalls, type AlarmContext } from "flotilla/actors";
import { defineEvents, InvalidDataError } from "flotilla/events";
import { z } from "zod";

const ANSWER_KEPT_MS = 3_600_000;

/** Yields the pieces of an answer that follow those which were `said`. */
export type Model = (question: string, said: readonly string[], signal: AbortSignal) => AsyncIterable<string>;

interface Job {
  readonly question: string;
  readonly log: string;
}

const events = defineEvents({ calls: { ask: { input: z.string().min(1).max(200) }, cancel: {} } });

export class Coach extends Actor<typeof events> {
  static events = events;
  override readonly kind = "coach";
  readonly #model: Model;

  constructor(model: Model) {
    super();
    this.#model = model;
  }

  calls: ActorCalls<typeof events> = {
    ask: (question) => {
      if (this.storage.get("isAnswering")) throw new InvalidDataError("Wait for the answer, or cancel it.");
      const log = `answers/${this.name}/${crypto.randomUUID()}`;
      this.storage.set("log", log);
      this.storage.set("isAnswering", true);
      this.setAlarm(this.now(), { name: "answer", data: { question, log } satisfies Job });
    },
    cancel: () => {
      this.storage.delete("isAnswering");
      this.setAlarm(null, { name: "answer" });
    },
  };

  view() {
    return {
      log: this.storage.get<string>("log") ?? null,
      isAnswering: this.storage.get("isAnswering") === true,
    };
  }

  /** A cancel and a handover both fire `signal`. After a handover, the next host calls this again. */
  override async onAlarm({ data, signal }: AlarmContext<Job>): Promise<void> {
    const log = this.cluster.log(data.log);
    await log.create({ ttlMs: ANSWER_KEPT_MS });
    const said = (await log.last(10_000)).map((entry) => String(entry.data));
    let sequence = said.length;
    for await (const piece of this.#model(data.question, said, signal)) {
      // The store takes each number once, also if a host that has crashed was still writing.
      await log.append(piece, { producer: { id: "coach", epoch: 0, sequence: sequence++ } });
    }
    signal.throwIfAborted();
    this.storage.delete("isAnswering");
  }
}
