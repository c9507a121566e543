/**
 * Joins the compiled modules of the npm package into a few files, because Node takes a millisecond or two to load
 * each file, however small. Each module ends up in exactly one file, so all entry points share their classes.
 *
 * Rolldown does this, and not esbuild, which turns each `const` of a module into a `var`, and keeps the names of
 * classes only by changing each closure at run time.
 */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, isAbsolute, join } from "node:path";

/** The folders of `dist` that have compiled modules. */
const FOLDERS = ["src", "transports", "cli"];
/** How much source goes into one chunk. The memory that V8 needs to parse the largest file stays with the process. */
const CHUNK_CHARACTERS = 700_000;
/** These modules do next to nothing when they load, so the bundler of a page drops those that it does not need. */
const SMALL_TOOLS = /src[\\/]lib[\\/](collections[\\/])?\w+\.js$/;
/** Frameworks such as Next.js need this at the start of the modules with hooks. */
const USE_CLIENT = '"use client";';

/** The copy of cbor-x stays as it is, with its licence. */
const isVendored = (path) => /\bvendor[\\/]/.test(path);

const scriptsIn = (folder) =>
  readdirSync(folder, { recursive: true }).filter((name) => name.endsWith(".js")).map((name) =>
    join(folder, name)
  );

/** One character outside ASCII makes V8 keep the whole file with two bytes for each, and decode it slowly. */
const inAscii = (code) =>
  code.replace(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** Returns `files` and all that they import without `import()`. Each module comes after those that it imports. */
function loadedBy(files, graph) {
  const seen = new Set(), ordered = [];
  const visit = (file) => {
    if (seen.has(file)) return;
    seen.add(file);
    graph.getModuleInfo(file)?.importedIds.forEach(visit);
    ordered.push(file);
  };
  files.forEach(visit);
  return ordered;
}

/**
 * Maps the modules that `main` loads to their chunks. Modules have no import cycles, and a chunk imports only the
 * chunks before it.
 */
function chunksOf({ main, client, pages, light }, graph) {
  const ofPages = new Set(loadedBy(pages, graph));
  const ofClient = new Set(loadedBy([client], graph));
  const ofLight = new Set(loadedBy(light, graph));
  const isSmallTool = (file) => loadedBy([file], graph).every((each) => SMALL_TOOLS.test(each));
  const chunks = new Map();
  let characters = 0;
  for (const file of loadedBy([main], graph)) {
    const isShared = ofClient.has(file) || ofLight.has(file);
    if (ofPages.has(file) || (isShared && isSmallTool(file))) chunks.set(file, "lib");
    else if (ofClient.has(file)) chunks.set(file, "connect");
    else if (isShared) chunks.set(file, "shared");
    else {
      chunks.set(file, `node_${Math.floor(characters / CHUNK_CHARACTERS) + 1}`);
      characters += graph.getModuleInfo(file)?.code?.length ?? 0;
    }
  }
  return chunks;
}

/**
 * Replaces the compiled modules in the folder `dist` with bundles. Modules are named by their path without `.js`.
 * - `main`: what this module loads goes into a few large files, `chunks/node_N.js`.
 * - `client`: the SDK, which is `chunks/connect.js`.
 * - `pages`: the modules that must load neither of these, because a page has its own copy of the SDK. What they share
 *   with `main` is in `chunks/lib.js`.
 * - `light`: further modules that must not load the large files. What they share with `main` is in `chunks/shared.js`.
 * - `others`: further modules that stay where they are, with their exports.
 */
export async function bundle(dist, { main, client, pages, light, others }) {
  const { rolldown } = await import("rolldown");
  const fileOf = (name) => join(dist, `${name}.js`);
  const compiled = [fileOf(main), ...FOLDERS.flatMap((name) => scriptsIn(join(dist, name)))];
  const build = await rolldown({
    // As `input`, these modules could not be `strict` beside the group below, and would get further exports.
    plugins: [{
      name: "entry points",
      buildStart() {
        for (const name of [main, client, ...pages, ...light, ...others]) {
          this.emitFile({
            type: "chunk",
            id: fileOf(name),
            fileName: `${name}.js`,
            preserveSignature: "strict",
          });
        }
      },
    }],
    external: (specifier) => specifier.startsWith(".") ? isVendored(specifier) : !isAbsolute(specifier),
    platform: "neutral",
    cwd: dist,
    tsconfig: false,
    // The `browser` field is for the bundlers of applications.
    resolve: { aliasFields: [] },
    preserveEntrySignatures: "allow-extension",
    // Rolldown drops "use client", and `banner` puts it back.
    onLog: (level, log, print) => log.code === "MODULE_LEVEL_DIRECTIVE" || print(level, log),
    transform: { target: "es2022" },
  });
  const roots = {
    main: fileOf(main),
    client: fileOf(client),
    pages: pages.map(fileOf),
    light: light.map(fileOf),
  };
  let chunks;
  const chunkOf = (file, graph) => (chunks ??= chunksOf(roots, graph)).get(file) ?? null;
  const { output } = await build.generate({
    format: "esm",
    banner: ({ facadeModuleId: file }) =>
      file && readFileSync(file, "utf8").startsWith(USE_CLIENT) ? USE_CLIENT : "",
    chunkFileNames: "chunks/[name].js",
    codeSplitting: { groups: [{ name: chunkOf, debugName: "node", includeDependenciesRecursively: false }] },
    comments: { legal: true, annotation: true, jsdoc: false },
    minify: false,
    minifyInternalExports: false,
    keepNames: true,
  });
  await build.close();
  for (const file of compiled) rmSync(file);
  for (const { fileName, code } of output) {
    mkdirSync(dirname(join(dist, fileName)), { recursive: true });
    writeFileSync(join(dist, fileName), inAscii(code));
  }
}
