/** A schema may be asynchronous. Events keep their order all the same, and wait for no promise while there is none. */
import { isPromise } from "../../lib/is_promise.ts";

export type Soon<Value> = Value | Promise<Value>;
export type InOrder = <Value, Result>(
  value: Soon<Value>,
  use: (value: Value) => Soon<Result>,
) => Promise<Result>;

export function after<Value, Result>(value: Soon<Value>, use: (value: Value) => Soon<Result>): Soon<Result> {
  return isPromise(value) ? Promise.resolve(value as Promise<Value>).then(use) : use(value as Value);
}

/** Returns a function that uses its values in the order of its calls. */
export function ordered(): InOrder {
  /** Set while a value is awaited. */
  let pending: Promise<unknown> | undefined;
  return async (value, use) => {
    if (pending === undefined && !isPromise(value)) return await after(value, use);
    const turn = Promise.allSettled([pending, value]).then(() => value);
    pending = turn;
    try {
      return await use(await turn);
    } finally {
      if (pending === turn) pending = undefined;
    }
  };
}
