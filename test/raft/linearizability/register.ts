/** A sequential model of one key: how each operation changes it, and which answers are possible. */
import type { Answer, Call } from "./operation.ts";

export interface Register {
  /** The value of the key; undefined if the key does not exist. */
  readonly value: string | undefined;
  /**
   * The revision of the map after the last write to this key. If `exact` is false, the true revision may be
   * higher.
   */
  readonly revision: number;
  readonly exact: boolean;
  /** If true, the outcome of the last write is unknown, and no later operation has shown its effect. */
  readonly unseen: boolean;
}

export const EMPTY_REGISTER: Register = { value: undefined, revision: 0, exact: true, unseen: false };

/** An operation and its answer. A step without an answer is assumed to have taken effect. */
export interface Step {
  readonly call: Call;
  readonly answer: Answer | undefined;
}

/**
 * Returns the register after `step`, or the same object if nothing changes. Returns undefined if `step` is
 * not possible now.
 *
 * To prune the search, a `set` or an unanswered `delete` may not overwrite an unobserved write (see
 * `Register.unseen`). This is safe because the search also tries leaving out the unobserved write.
 */
export function after(register: Register, { call, answer }: Step): Register | undefined {
  switch (call.kind) {
    case "get":
      return observed(register, answer);
    case "set":
      return register.unseen ? undefined : written(register, call.value, answer);
    case "delete":
      if (answer?.kind === "not-found") return observed(register, answer);
      if (register.value === undefined || (answer === undefined && register.unseen)) return undefined;
      return written(register, undefined, answer);
    case "compare-and-set": {
      if (answer?.kind === "not-found") return call.expected === 0 ? undefined : observed(register, answer);
      if (answer?.kind === "conflict") {
        return answer.revision === call.expected ? undefined : observed(register, answer);
      }
      const matched = withRevision(register, call.expected);
      return matched && written(matched, call.value, answer);
    }
  }
}

/**
 * Returns the register, updated with the `answer` of a read-only operation. Returns undefined if the answer
 * contradicts the register.
 */
function observed(register: Register, answer: Answer | undefined): Register | undefined {
  switch (answer?.kind) {
    case "not-found":
      return withRevision(register, 0);
    case "conflict":
      return withRevision(register, answer.revision);
    case "found":
      if (register.value !== answer.value) return undefined;
      return answer.revision === undefined ? seen(register) : withRevision(register, answer.revision);
    default:
      return undefined;
  }
}

/**
 * Returns the register updated with an observed `revision`, or undefined if the two are inconsistent.
 * Revision 0 means that the key does not exist.
 */
function withRevision(register: Register, revision: number): Register | undefined {
  const { value, revision: known, exact } = register;
  if (revision === 0) return value === undefined ? seen(register) : undefined;
  if (value === undefined) return undefined;
  if (exact) return known === revision ? seen(register) : undefined;
  return revision >= known ? { value, revision, exact: true, unseen: false } : undefined;
}

function seen(register: Register): Register {
  return register.unseen ? { ...register, unseen: false } : register;
}

function written(
  before: Register,
  value: string | undefined,
  answer: Answer | undefined,
): Register | undefined {
  const unseen = answer === undefined;
  const revision = answer?.kind === "done" ? answer.revision : undefined;
  if (revision === undefined) return { value, revision: before.revision + 1, exact: false, unseen };
  return revision > before.revision ? { value, revision, exact: true, unseen } : undefined;
}

export function registerText({ value, revision, exact }: Register): string {
  return `${value ?? "absent"} at revision ${exact ? revision : `${revision} or later`}`;
}
