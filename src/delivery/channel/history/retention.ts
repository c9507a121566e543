/**
 * A publication gives its history the retention of the publishing node. This gives it to the quiet histories, too: once
 * all nodes have the same options, the one with the lowest nodeId visits all histories. It does so again every hour,
 * because Redis applies `ageMs` and forgets the names of expired histories only when somebody looks. The same
 * node makes room in a Redis that is nearly full.
 */
import { type Clock, everyInStep, type Timer } from "../../../lib/clock.ts";
import { reasonOf } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/logger.ts";
import type { Links } from "../../../peers/link/contract.ts";
import { HISTORY_PREFIXES, type LogSummary, surveyAll } from "../../../store/log/archive.ts";
import type { EditableLogs } from "./eraser.ts";
import { audienceOf, type HistoryRules } from "./rules.ts";

/** A node with this capability may be the one that visits. */
const CAPABILITY = "retention";
const LOOK_MS = 1_000;
/** How long the nodes must have agreed, in ms. An absent member may return with other options, so it gets more time. */
const AGREED_MS = 5_000;
const ABSENT_MS = 600_000;
const RETRY_MS = 30_000;
const REPEAT_MS = 3_600_000;
/** A write may read all that it drops, so those of one round are limited by the size of their histories. */
const ROUND_BYTES = 8 * 1_048_576;

interface Context {
  readonly links: Pick<Links, "nodeId" | "greeting" | "sessions">;
  readonly logs: EditableLogs;
  readonly rules: HistoryRules;
  readonly clock: Clock;
  readonly logger: Logger;
  isReady(): boolean;
  hasAbsentMembers(): boolean;
}

export class QuietRetention {
  readonly #context: Context;
  #looks: Timer | undefined;
  #agreedSince = Infinity;
  #dueAt = 0;
  #isVisiting = false;
  #relief: Promise<void> | undefined;

  /** Must run before the links start. */
  constructor(context: Context) {
    this.#context = context;
    context.links.greeting.capabilities.add(CAPABILITY);
  }

  start(): void {
    this.#looks = everyInStep(this.#context.clock, LOOK_MS, () => this.#look());
  }

  stop(): void {
    this.#looks?.cancel();
  }

  get #isInCharge(): boolean {
    const { links, rules, isReady } = this.#context;
    return isReady() && rules.isAgreed &&
      [...links.sessions()].every(({ nodeId, capabilities }) =>
        nodeId > links.nodeId || !capabilities.has(CAPABILITY)
      );
  }

  #look(): void {
    const { clock, logger, logs, hasAbsentMembers } = this.#context, now = clock.now();
    if (!this.#isInCharge) return void ([this.#agreedSince, this.#dueAt] = [Infinity, 0]);
    // The store itself warns of an outage, and the next look tries again.
    this.#relief ??= logs.archive.relieve?.().catch(() => {}).finally(() => this.#relief = undefined);
    this.#agreedSince = Math.min(this.#agreedSince, now);
    if (this.#isVisiting || now < this.#dueAt) return;
    if (now < this.#agreedSince + (hasAbsentMembers() ? ABSENT_MS : AGREED_MS)) return;
    this.#isVisiting = true;
    this.#dueAt = now + REPEAT_MS;
    this.#visit().catch((thrown: unknown) => {
      logger.debug("cannot apply the retention to quiet histories yet", { reason: reasonOf(thrown) });
      this.#dueAt = clock.now() + RETRY_MS;
    }).finally(() => this.#isVisiting = false);
  }

  async #visit(): Promise<void> {
    const { logs, clock, logger } = this.#context;
    let histories = 0;
    for await (const page of surveyAll(logs.archive, clock, HISTORY_PREFIXES)) {
      for (let at = 0; at < page.length;) {
        if (!this.#isInCharge) return void (this.#dueAt = 0);
        const round: Promise<boolean>[] = [];
        for (let bytes = 0; at < page.length && bytes < ROUND_BYTES; at++) {
          bytes += (page[at] as LogSummary).bytes;
          round.push(this.#update(page[at] as LogSummary));
        }
        histories += (await Promise.all(round)).filter(Boolean).length;
      }
    }
    if (histories > 0) logger.info("applied the changed retention to quiet histories", { histories });
  }

  /** An empty history is not kept from expiring. */
  async #update({ name, entries, retain }: LogSummary): Promise<boolean> {
    const settings = this.#context.rules.own(audienceOf(name));
    const isSame = (["entries", "bytes", "ageMs"] as const).every((key) =>
      retain?.[key] === settings?.retain?.[key]
    );
    if (settings === undefined || isSame || (entries === 0 && settings.ttlMs === undefined)) return false;
    await this.#context.logs.store.write(name, { kind: "configure", settings });
    return true;
  }
}
