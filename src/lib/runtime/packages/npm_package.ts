import { FlotillaError, reasonOf } from "../../errors.ts";

/**
 * Handles the failed import of an npm package. On Deno, imports the package by its `npm:` specifier instead:
 * Deno resolves bare names only with an import map, and a program that imports `mod.ts` from a URL may have
 * none. On the other runtimes, a failed import means that the package is not installed.
 *
 * The caller writes the `import()` itself, so that bundlers find the package. For packages that applications
 * need not install, the `import()` must be inside `try`. Otherwise, webpack refuses to bundle an application
 * without them.
 *
 * @example
 * ```ts
 * await import("ws").catch(orFromNpm<WsModule>("ws@^8.23.2"));
 * ```
 * @param specifier The package with its version, and the path inside the package if there is one.
 * @returns A handler for `catch`. When the package is missing, it rejects with `unsupported` and names the
 *   command that installs the package.
 */
export function orFromNpm<Module>(specifier: string): (thrown: unknown) => Promise<Module> {
  return async (thrown) => {
    let cause = thrown;
    // Deno does not allow `npm:` imports in packages installed from npm. So this fallback is skipped if
    // Flotilla is in node_modules.
    if ("Deno" in globalThis && !import.meta.url.includes("/node_modules/")) {
      try {
        return await import(`npm:${specifier}`) as Module;
      } catch (thrownByNpm) {
        cause = thrownByNpm;
      }
    }
    const wanted = /^@?[^@]+@[^/]+/.exec(specifier)?.[0] ?? specifier;
    const reason = reasonOf(cause).split("\n")[0];
    throw new FlotillaError(
      "unsupported",
      `cannot load an npm package that this feature needs (${reason}): run npm install "${wanted}"`,
      { cause },
    );
  };
}
