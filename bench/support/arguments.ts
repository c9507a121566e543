/**
 * Parses the options of benchmarks. If a value is invalid, each function throws an Error that names the
 * option.
 */
import { type Runtime, RUNTIMES } from "../../test/support/runtimes.ts";

export function wholeNumber(option: string, value: string): number {
  if (!/^[1-9]\d*$/.test(value)) throw new Error(`${option} ${value}: must be a whole number above 0`);
  return Number(value);
}

export function numberBetween(option: string, value: string, min: number, max: number): number {
  const number = wholeNumber(option, value);
  if (number < min || number > max) throw new Error(`${option} ${value}: must be from ${min} to ${max}`);
  return number;
}

export function multipleOf(option: string, value: string, factor: number): number {
  const number = wholeNumber(option, value);
  if (number % factor !== 0) throw new Error(`${option} ${value}: must be a multiple of ${factor}`);
  return number;
}

/** Parses a list of runtimes such as `bun,deno`. */
export function runtimesNamed(option: string, list: string, separator = ","): Runtime[] {
  return list.split(separator).map((name) => {
    const found = RUNTIMES.find((each) => each === name.trim());
    if (found === undefined) throw new Error(`${option}: ${name} must be bun, deno or node`);
    return found;
  });
}

/** Parses a list such as `big,small`, in which each name must be one of `known`. */
export function namesAmong<Name extends string>(
  option: string,
  list: string,
  known: readonly Name[],
): Name[] {
  const names = list.split(",").map((name) => name.trim());
  const unknown = names.find((name) => !known.includes(name as Name));
  if (unknown !== undefined) throw new Error(`${option}: ${unknown} must be one of ${known.join(", ")}`);
  return known.filter((name) => names.includes(name));
}
