/**
 * Builds the npm package; `npm pack` runs this script first. Compiles the sources to JavaScript and
 * declarations in dist/, because Deno and Node do not run TypeScript in node_modules. package.json exports
 * one file in dist/ for each module that users import. dist/client.js is the client for browsers, bundled
 * into one minified file without imports. Node, Deno and Bun load the client's separate modules instead of
 * this bundle, so that stack traces are readable. Each of the other exported files checks the Node version
 * and then loads its module.
 */
import { spawnSync } from "node:child_process";
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { install, root, run, tool } from "./install.mjs";
import { withStaticImport } from "./static_import.mjs";

const { engines } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
// The range has the form "^22.21 || >=24.9".
const [oldMajor, oldMinor, newMajor, newMinor] = engines.node.match(/\d+/g);

/** Maps each entry point in package.json to the module that the entry point loads. */
const EXPORTED = {
  "index.js": "./mod.js",
  "parts.js": "./src/parts.js",
  "transports.js": "./transports/mod.js",
  "socket_io.js": "./src/socket_io/mod.js",
  "testing.js": "./src/testing.js",
};

const requireNode =
  `// Deno and Bun also report a Node version, so skip them. createCluster() checks their own versions.
const own = globalThis.process?.versions;
if (own?.node !== undefined && own.bun === undefined && !("Deno" in globalThis)) {
  const [major, minor] = own.node.split(".").map(Number);
  const isSupported = major > ${newMajor} || (major === ${newMajor} && minor >= ${newMinor}) ||
    (major === ${oldMajor} && minor >= ${oldMinor});
  if (!isSupported) {
    throw new Error(\`flotilla needs Node ${engines.node}, and this is Node \${own.node}.\`);
  }
}
`;

const options = {
  compilerOptions: {
    noEmit: false,
    rewriteRelativeImportExtensions: true,
    allowImportingTsExtensions: false,
    // Old Node versions must be able to parse the package, or users would get a syntax error instead of the
    // message that their Node is too old.
    target: "es2022",
    rootDir: ".",
    outDir: "dist",
    noUnusedLocals: false,
    noUnusedParameters: false,
  },
  extends: "./tsconfig.json",
  include: [
    "mod.ts",
    "src/client/mod.ts",
    "src/parts.ts",
    "src/socket_io/mod.ts",
    "src/testing.ts",
    "transports/mod.ts",
  ],
};

await run(() => {
  install();
  rmSync(join(root, "dist"), { recursive: true, force: true });
  const config = join(root, "tsconfig.build.json");
  writeFileSync(config, JSON.stringify(options));
  const built = spawnSync(tool("tsc"), ["-p", config], { cwd: root, stdio: "inherit" });
  rmSync(config);
  if (built.status !== 0) throw new Error("tsc found errors, so the package was not built");
  cpSync(join(root, "src/lib/vendor"), join(root, "dist/src/lib/vendor"), { recursive: true });
  for (const name of ["hono.js", "socket_io_adapter.js"]) {
    const file = join(root, "dist/src/lib", name);
    writeFileSync(file, withStaticImport(readFileSync(file, "utf8")));
  }
  const client = join(root, "dist", "client.js");
  const bundled = spawnSync(tool("bun"), [join(root, "scripts/client_bundle.mjs"), client], {
    stdio: "inherit",
  });
  if (bundled.status !== 0) {
    throw new Error("bundling src/client/mod.ts failed, so the package was not built");
  }
  writeFileSync(join(root, "dist", "require-node.js"), requireNode);
  for (const [file, module] of Object.entries(EXPORTED)) {
    writeFileSync(join(root, "dist", file), `import "./require-node.js";\nexport * from "${module}";\n`);
  }
  return process.exitCode ?? 0;
});
