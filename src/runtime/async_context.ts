type InContext = <Result>(call: () => Result) => Result;

interface BuiltInModules {
  readonly process?: {
    getBuiltinModule?(
      name: "node:async_hooks",
    ): { AsyncLocalStorage?: { snapshot?(): InContext } } | undefined;
  };
}

let storage: { snapshot?(): InContext } | undefined;

/**
 * Returns a function that makes calls in the current `AsyncLocalStorage` context. Returns undefined on runtimes that
 * have no such contexts.
 */
export function captureContext(): InContext | undefined {
  storage ??=
    (globalThis as BuiltInModules).process?.getBuiltinModule?.("node:async_hooks")?.AsyncLocalStorage ?? {};
  return storage.snapshot?.();
}
