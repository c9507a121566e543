// Runs before each module of the npm package, except the client. scripts/build.mjs fills in NODE_VERSIONS.
const runtime = globalThis.process, range = "NODE_VERSIONS";

// Deno and Bun also report a Node version, so skip them. createCluster() checks their own versions.
if (runtime?.versions?.node !== undefined && runtime.versions.bun === undefined && !("Deno" in globalThis)) {
  // The range has the form "^22.21 || >=24.9".
  const [oldMajor, oldMinor, newMajor, newMinor] = range.match(/\d+/g).map(Number);
  const [major, minor] = runtime.versions.node.split(".").map(Number);
  const isSupported = major > newMajor || (major === newMajor && minor >= newMinor) ||
    (major === oldMajor && minor >= oldMinor);
  if (!isSupported) {
    throw new Error(`flotilla needs Node ${range}, and this is Node ${runtime.versions.node}.`);
  }
}

// In an ES module that esbuild has bundled, `require` is a stub that throws unless there is a global `require`.
// CommonJS dependencies, such as ws and redis, then cannot load Node's own modules. Only in that case, this
// code adds the global. Unbundled, `require` is either undefined or works.
if (typeof require === "function" && !canRequire(require)) {
  try {
    globalThis.require ??= runtime.getBuiltinModule("node:module").createRequire(import.meta.url);
  } catch {
    // This runtime has no Node modules, so it loads none of those dependencies.
  }
}

function canRequire(load) {
  try {
    load("node:events");
    return true;
  } catch {
    return false;
  }
}
