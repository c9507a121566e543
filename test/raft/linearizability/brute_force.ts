/**
 * Checks tiny histories by the definition of linearizability. It applies the operations to a plain map in
 * every order that their times allow. If the revision of a write is not known, it tries every possible one.
 * It shares no code with the checker that it tests.
 */
import type { Operation } from "./operation.ts";

type Entries = ReadonlyMap<string, { readonly value: string; readonly revision: number }>;

export function bruteForce(history: readonly Operation[]): boolean {
  const revisions = history.flatMap(({ answer, call }) => [
    answer !== undefined && "revision" in answer ? answer.revision ?? 0 : 0,
    call.kind === "compare-and-set" ? call.expected : 0,
  ]);
  // Some writes have unknown revisions, which may be higher than all known ones. Each operation increases the
  // revision by one at most, so no revision can be higher than this sum.
  const revisionMax = Math.max(0, ...revisions) + history.length;
  return follows(history.filter(({ answer }) => answer?.kind !== "refused"), new Map(), 0, revisionMax);
}

function follows(left: readonly Operation[], entries: Entries, last: number, revisionMax: number): boolean {
  if (left.every(({ returnedAt }) => returnedAt === undefined)) return true;
  const firstReturn = Math.min(...left.map(({ returnedAt }) => returnedAt ?? Infinity));
  return left.some((operation) => {
    if (operation.calledAt > firstReturn) return false;
    const rest = left.filter((each) => each !== operation);
    return outcomes(operation, entries, last, revisionMax).some((after) =>
      follows(rest, after.entries, after.last, revisionMax)
    );
  });
}

/** Returns every map state that `operation` can produce, or none if its recorded answer is impossible. */
function outcomes(
  { key, call, answer }: Operation,
  entries: Entries,
  last: number,
  revisionMax: number,
): { entries: Entries; last: number }[] {
  const present = entries.get(key);
  const same = [{ entries, last }];
  const write = (value: string | undefined): { entries: Entries; last: number }[] => {
    if (answer !== undefined && answer.kind !== "done") return [];
    const told = answer?.revision;
    const possible = told === undefined
      ? Array.from({ length: Math.max(0, revisionMax - last) }, (_, index) => last + 1 + index)
      : told > last
      ? [told]
      : [];
    return possible.map((revision) => {
      const next = new Map(entries);
      if (value === undefined) next.delete(key);
      else next.set(key, { value, revision });
      return { entries: next, last: revision };
    });
  };
  switch (call.kind) {
    case "get": {
      if (answer?.kind === "not-found") return present === undefined ? same : [];
      if (answer?.kind !== "found") return answer === undefined ? same : [];
      const fits = present?.value === answer.value &&
        (answer.revision === undefined || present.revision === answer.revision);
      return fits ? same : [];
    }
    case "set":
      return write(call.value);
    case "delete":
      if (present !== undefined) return write(undefined);
      return answer === undefined || answer.kind === "not-found" ? same : [];
    case "compare-and-set":
      if (answer?.kind === "not-found") return present === undefined && call.expected !== 0 ? same : [];
      if ((present?.revision ?? 0) === call.expected) return write(call.value);
      return answer === undefined ||
          (answer.kind === "conflict" && answer.revision === (present?.revision ?? 0))
        ? same
        : [];
  }
}
