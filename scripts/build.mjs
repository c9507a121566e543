/**
 * Builds the npm package. npm runs this script before it packs the package (`prepack`), and after it has
 * installed the dependencies of a clone (`preprepare`), as it also does to install from a git URL. So the script
 * must work on Node 20, and must not fail for a type error: `npm run check` finds those.
 *
 * `prepare` would cover both cases, but npm warns of it as an install script whenever it installs the tarball.
 *
 * - dist/: JavaScript and declarations, because Deno and Node do not run TypeScript in node_modules. Each
 *   exported file loads prelude.js and then its module. Most of the code is in dist/chunks/: see bundle.mjs.
 * - dist/client.js: the client for browsers, in one minified file without imports. Node, Deno and Bun load the
 *   client from the chunks instead, so that stack traces are readable.
 * - dist/cjs/: the same files as CommonJS, for tools that cannot `require` an ES module, such as Jest.
 * - dist/bin.js: the command `flotilla`.
 * - entry/*.js: see entry/README.md.
 */
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import process from "node:process";
import { bundle } from "./bundle.mjs";
import { install, root, run } from "./install.mjs";
import { withStaticImport } from "./static_import.mjs";

const { browser, engines, exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
const dist = join(root, "dist");
const tsc = join(root, "node_modules/typescript/bin/tsc");

/** Maps the name of each entry point that loads the prelude to its module. */
const EXPORTED = {
  index: "mod",
  parts: "src/parts",
  transports: "transports/mod",
  socket_io: "src/addons/socket_io/mod",
  centrifuge: "src/addons/centrifuge/mod",
  hocuspocus: "src/addons/hocuspocus/mod",
  actors: "src/addons/actors/mod",
  vite: "src/addons/vite/mod",
  testing: "src/testing",
};
/** The entry points that load no prelude, because they also run in browsers or on hosts that are not nodes. */
const WITHOUT_PRELUDE = {
  client: "src/client/mod",
  client_http: "src/client/http/mod",
  events: "src/addons/events/mod",
  jwt: "src/addons/jwt/mod",
  backend: "src/addons/backend/mod",
  postgres: "src/addons/postgres/mod",
  query: "src/addons/query/mod",
  react: "src/addons/react/mod",
  stores: "src/addons/stores/mod",
  vue: "src/addons/vue/mod",
  ai: "src/addons/ai/mod",
  ai_react: "src/addons/ai/react/mod",
};

const options = {
  compilerOptions: {
    noEmit: false,
    noCheck: true,
    rewriteRelativeImportExtensions: true,
    allowImportingTsExtensions: false,
    // Old Node versions must be able to parse the package, or users would get a syntax error instead of the
    // message that their Node is too old.
    target: "es2022",
    rootDir: ".",
    outDir: "dist",
  },
  extends: "./tsconfig.json",
  include: [...Object.values(EXPORTED), "cli/main", ...Object.values(WITHOUT_PRELUDE)].map((
    module,
  ) => `${module}.ts`),
};

/** Runs a script with the runtime that runs this one. Throws if the script fails. */
function runScript(...args) {
  execFileSync(process.execPath, args, { cwd: root, stdio: "inherit" });
}

function compile() {
  const config = join(root, "tsconfig.build.json");
  writeFileSync(config, JSON.stringify(options));
  try {
    runScript(tsc, "-p", config);
  } finally {
    rmSync(config);
  }
  cpSync(join(root, "src/lib/vendor"), join(dist, "src/lib/vendor"), { recursive: true });
  for (
    const name of [
      "hono.js",
      "jose.js",
      "protobuf.js",
      "socket_io_adapter.js",
      "y_awareness.js",
      "yjs.js",
    ]
  ) {
    const file = join(dist, "src/lib/runtime/packages", name);
    writeFileSync(file, withStaticImport(readFileSync(file, "utf8")));
  }
}

function writeEntryPoints() {
  const prelude = readFileSync(join(root, "scripts/prelude.js"), "utf8");
  writeFileSync(join(dist, "prelude.js"), prelude.replace('"NODE_VERSIONS"', JSON.stringify(engines.node)));
  for (const [name, module] of Object.entries(EXPORTED)) {
    writeFileSync(join(dist, `${name}.js`), `import "./prelude.js";\nexport * from "./${module}.js";\n`);
    writeFileSync(join(root, "entry", `${name}.js`), `export * from "../dist/${name}.js";\n`);
  }
  const command = `#!/usr/bin/env node
import "./prelude.js";
globalThis.process?.getBuiltinModule?.("node:module").enableCompileCache?.();
await import("./cli/main.js");
`;
  writeFileSync(join(dist, "bin.js"), command, { mode: 0o755 });
  for (const [name, module] of Object.entries(WITHOUT_PRELUDE)) {
    writeFileSync(
      join(root, "entry", `${name}.js`),
      `export * from "../dist/${module}.js";\n`,
    );
  }
}

/** Makes the modules for pages import the client as applications do, so that a page does not get two copies of it. */
function shareClient() {
  for (
    const folder of ["events", "query", "react", "stores", "vue"].map((name) =>
      join(dist, "src/addons", name)
    )
  ) {
    for (
      const file of readdirSync(folder).filter((name) => name.endsWith(".js")).map((name) =>
        join(folder, name)
      )
    ) {
      writeFileSync(
        file,
        readFileSync(file, "utf8").replaceAll('"../../client/mod.js"', '"flotilla/client"'),
      );
    }
  }
}

/** Deletes the declarations that no entry point leads to, which are two of three. */
function dropUnusedTypes() {
  const used = new Set(Object.values(exports).map(({ types }) => join(root, types.default)));
  for (const file of used) {
    for (const [, path] of readFileSync(file, "utf8").matchAll(/(?:from |import[ (])"(\.[^"]+)"/g)) {
      const imported = join(dirname(file), path.replace(/\.(m?)[jt]s$/, ".d.$1ts"));
      // An example in a comment may import a file that does not exist.
      if (existsSync(imported)) used.add(imported);
    }
  }
  for (const name of readdirSync(dist, { recursive: true })) {
    if (/\.d\.m?ts$/.test(name) && !used.has(join(dist, name))) rmSync(join(dist, name));
  }
}

/** Hono 5 is only an ES module. So the CommonJS files get a copy of these packages, under these names. */
const COPIED = { "hono": "hono", "@hono/node-server": "hono_node_server" };

/** Makes the CommonJS module `file` load the copies of `COPIED`. */
function withCopies(code, file) {
  const folder = relative(dirname(file), join(dist, "cjs/packages")).replaceAll("\\", "/");
  return code.replace(
    /\brequire\("([^"]+)"\)/g,
    (call, name) => name in COPIED ? `require("./${folder}/${COPIED[name]}.js")` : call,
  );
}

async function copyAsCommonJs() {
  const { build, transform } = await import("esbuild");
  const settings = {
    format: "cjs",
    platform: "node",
    // Jest refuses `import()` at its default settings.
    supported: { "dynamic-import": false },
    define: { "import.meta.url": "__filename" },
  };
  const names = readdirSync(dist, { recursive: true }).filter((name) =>
    /\.m?[jt]s$/.test(name) && !/^(bin|cli)\b/.test(name)
  );
  await Promise.all(names.map(async (name) => {
    const source = readFileSync(join(dist, name), "utf8").replace(/(vendor\/\w+)\.mjs"/g, '$1.cjs"');
    const file = join(dist, "cjs", name.replace(/\.m([jt]s)$/, ".c$1"));
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(
      file,
      name.endsWith("ts") ? source : withCopies((await transform(source, settings)).code, file),
    );
  }));
  await build({
    ...settings,
    absWorkingDir: root,
    entryPoints: Object.entries(COPIED).map(([name, out]) => ({ in: name, out })),
    outdir: join(dist, "cjs/packages"),
    bundle: true,
  });
  const licences = Object.keys(COPIED).map((name) =>
    `${name}\n\n${readFileSync(join(root, "node_modules", name, "LICENSE"), "utf8")}`
  );
  writeFileSync(join(dist, "cjs/BUNDLED_LICENSES.txt"), licences.join("\n"));
  writeFileSync(join(dist, "cjs/package.json"), '{ "type": "commonjs" }\n');
}

function bundleModules() {
  // The modules that the `browser` field names must stay files of their own, which bundlers can leave out.
  const ofNode = Object.keys(browser).flatMap((file) => /^\.\/dist\/(.+)\.js$/.exec(file)?.[1] ?? []);
  const { client, jwt, backend, postgres, ...pages } = WITHOUT_PRELUDE;
  return bundle(dist, {
    main: EXPORTED.index,
    client,
    pages: Object.values(pages),
    light: ["cli/main", jwt, backend, postgres],
    others: [...Object.values(EXPORTED).filter((module) => module !== EXPORTED.index), ...ofNode],
  });
}

await run(async () => {
  // During an installation, the package manager decides what to install. It may have left out the compiler.
  if ([undefined, "pack", "publish"].includes(process.env.npm_command)) install();
  else if (!existsSync(tsc)) return 0;
  rmSync(dist, { recursive: true, force: true });
  compile();
  writeEntryPoints();
  dropUnusedTypes();
  shareClient();
  await bundleModules();
  await copyAsCommonJs();
  runScript(join(root, "scripts/client_bundle.mjs"), join(dist, "client.js"));
  return 0;
});
