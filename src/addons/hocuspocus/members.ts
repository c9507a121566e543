/** Checks that an object of another package has the members that an adapter uses. */
import { FlotillaError } from "../../lib/errors.ts";

/** The paths of members, such as `debouncer.isDebounced`, by the `typeof` of their values. Null counts as an object. */
export type Members = {
  readonly [Type in "function" | "object" | "number" | "string" | "boolean"]?: readonly string[];
};

export interface Package {
  readonly name: string;
  /** A version that is known to work. */
  readonly tested: string;
}

/** Returns the error for the first member that `value` lacks, if any. */
export function missingMember(
  owner: Package,
  className: string,
  value: unknown,
  members: Members,
): FlotillaError | undefined {
  for (const [type, paths] of Object.entries(members)) {
    const missing = paths.find((path) => !hasMember(value, path, type));
    if (missing !== undefined) return unfit(owner, `has no ${type} ${className}.${missing}`);
  }
  return undefined;
}

/** Throws `unsupported`. */
export function demandMembers(owner: Package, className: string, value: unknown, members: Members): void {
  const error = missingMember(owner, className, value, members);
  if (error !== undefined) throw error;
}

/** `flaw` completes "this version of the package …". */
export function unfit({ name, tested }: Package, flaw: string, cause?: unknown): FlotillaError {
  const remedy = `install ${name}@${tested}, or a release of Flotilla that supports your version`;
  const message = `cannot share documents: this version of ${name} ${flaw}; ${remedy}`;
  return new FlotillaError("unsupported", message, cause === undefined ? undefined : { cause });
}

function hasMember(value: unknown, path: string, type: string): boolean {
  const member = path.split(".").reduce(
    (owner, key) => (owner as Record<string, unknown> | undefined)?.[key],
    value,
  );
  const found: string = typeof member;
  return found === type;
}
