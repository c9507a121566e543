/** Decides where a reader goes on in a history, and whether something is missing. Protocols only translate the answer. */
import { eraOf, ZERO_OFFSET } from "../../../lib/offset.ts";
import { isEmpty, type Positions, type Step } from "./positions.ts";
import type { HistoryRules } from "./rules.ts";

/** Where a reader begins. */
export type From =
  & (
    /**
     * At the end that the history had at this time, by `Clock.now()`. If it `mayResume`, it compares that with its own position.
     * If it `wasPromised` all entries since then, it has a gap unless that end is found.
     */
    | { readonly since: number; readonly mayResume?: boolean; readonly wasPromised?: boolean }
    /** With so many of the newest messages. */
    | { readonly last: number }
    /** Also reads up to `limit` entries, unless it has `notBefore`. */
    | { readonly after: string; readonly limit?: number }
    /** See `Positions.atCount()`. */
    | { readonly count: number; readonly earlier: string }
  )
  & {
    /** Whether the reader is known to have missed something. */
    readonly hasMissed?: boolean | undefined;
    /** The reader may have only the entries after this position. If it names an earlier one, it has a gap. */
    readonly notBefore?: string | undefined;
  };

export interface Opened extends Step {
  /** Whether entries after the reader's position were dropped or may be lost. */
  readonly isGap: boolean;
  /** Like `isGap`, but also true while other nodes publish without history. No position is beyond that. */
  readonly isMissing: boolean;
  /** Whether the history has had the reader's position, even if it has dropped it since. */
  readonly isKnown: boolean;
  /** Whether the reader has been here before. */
  readonly isReturning: boolean;
  /** Whether it has, and nothing is missing. */
  readonly recovered: boolean;
}

/** What a reader has heard of the losses in its store. */
export type Heard = Pick<Step, "generation" | "eraFloor">;

/** Whether the store may have lost writes since. A history that does not exist has only a generation. */
export function isLoss(heard: Heard, { generation, eraFloor = 0 }: Heard): boolean {
  return generation !== heard.generation || eraFloor > (heard.eraFloor ?? Infinity);
}

/** A returning reader waits while the store is finding out whether it has lost writes. Rejects like `LogStore.read()`. */
export async function open(
  positions: Positions,
  rules: Pick<HistoryRules, "isComplete">,
  from: From,
): Promise<Opened> {
  const { hasMissed = false } = from, isReturning = "after" in from || "count" in from || hasMissed;
  const { step, isSure = true } = await find(positions, from), isKnown = isSure && !hasMissed;
  const isGap = step.isGap || !isKnown, isMissing = isGap || !rules.isComplete;
  return { ...step, isGap, isMissing, isKnown, isReturning, recovered: isReturning && !isMissing };
}

interface Found {
  readonly step: Step;
  readonly isSure?: boolean;
}

async function find(positions: Positions, from: From): Promise<Found> {
  const { notBefore } = from;
  if ("since" in from) {
    const step = await positions.end(from.since, from.mayResume);
    return { step, isSure: !(from.wasPromised && step.isCut) };
  }
  if ("last" in from) {
    const step = await positions.last(from.last);
    if (notBefore === undefined || step.start >= notBefore || isEmpty(step.start)) return { step };
    return { step: await positions.after(notBefore, { limit: 0 }) };
  }
  if (notBefore === undefined) return await findAgain(positions, from, "after" in from ? from.limit : 0);
  // Only the next entry shows where a position is: a made-up one can sort late and still stand for an early place.
  const { step, isSure = true } = await findAgain(positions, from, 1);
  const [next] = step.entries;
  const isAllowed = next === undefined ? step.start === step.tail : next.offset > notBefore;
  if (isAllowed) return { step: { ...step, end: step.start, entries: [] }, isSure };
  return { step: await resume(positions, notBefore, notBefore), isSure: false };
}

/** Finds the place of a returning reader, and up to `limit` entries. */
async function findAgain(
  positions: Positions,
  from: { readonly after: string } | { readonly count: number; readonly earlier: string },
  limit: number | undefined,
): Promise<Found> {
  if ("after" in from) return { step: await resume(positions, from.after, from.after, limit) };
  const { offset, isSure } = await positions.atCount(from.count, from.earlier);
  return { step: await resume(positions, from.earlier, offset, limit), isSure };
}

/** `position` is what the reader has kept, and says which losses it has heard of. */
async function resume(positions: Positions, position: string, offset: string, limit = 0): Promise<Step> {
  const step = await positions.after(offset, { limit, awaitsLossCheck: true }), era = eraOf(position);
  const heard = isEmpty(position) ? { generation: era } : { generation: step.generation, eraFloor: era };
  return position !== ZERO_OFFSET && isLoss(heard, step) ? { ...step, isGap: true } : step;
}
