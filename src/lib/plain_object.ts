/** Whether `value` is an object such as `{ a: 1 }`, and not an array or an instance of a class. */
export function isPlainObject(value: unknown): value is object {
  if (typeof value !== "object" || value === null) return false;
  // A comparison with `Object.prototype` would fail for objects from another realm, such as a test runner's
  // sandbox.
  const prototype = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Like `isPlainObject()`, but also accepts a class instance. Rejects built-in types such as Array, Map and Date. */
export function isRecord(value: unknown): value is object {
  return typeof value === "object" && Object.prototype.toString.call(value) === "[object Object]";
}
