/**
 * Replaces `await import(…).catch(orFromNpm(…))` in the source of a module by a static import. Returns the new
 * source.
 * The dynamic import is only needed on Deno without an import map (see src/lib/runtime/packages/npm_package.ts). In the
 * published package, the bare name always resolves. A top-level `await` would be a problem there, because
 * `require` and some bundlers cannot load such a module.
 */
export function withStaticImport(source) {
  const awaited = /await import\((".+?")\)\s*\.catch\(\s*orFromNpm(?:<\w+>)?\(".+?"\),?\s*\)/;
  const specifier = awaited.exec(source)?.[1];
  if (specifier === undefined) {
    throw new Error(`this module does not import a package with orFromNpm:\n${source}`);
  }
  return `import * as fromPackage from ${specifier};\n${source.replace(awaited, "fromPackage")}`;
}
