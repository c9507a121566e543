type InContext = <Result>(call: () => Result) => Result;

interface AsyncHooks {
  readonly AsyncResource?: new (type: string) => { runInAsyncScope<Result>(call: () => Result): Result };
}

interface BuiltInModules {
  readonly process?: { getBuiltinModule?(name: "node:async_hooks"): AsyncHooks | undefined };
}

let hooks: AsyncHooks | undefined;

/**
 * Returns a function that makes calls in the current `AsyncLocalStorage` context. Returns undefined on runtimes that
 * have no such contexts.
 */
export function captureContext(): InContext | undefined {
  hooks ??= (globalThis as BuiltInModules).process?.getBuiltinModule?.("node:async_hooks") ?? {};
  // `AsyncLocalStorage.snapshot()` takes Node many times as long.
  const resource = hooks.AsyncResource && new hooks.AsyncResource("flotilla");
  return resource && ((call) => resource.runInAsyncScope(call));
}
