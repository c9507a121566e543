/**
 * package.json, deno.json and the source files must agree on package versions. package.json and deno.json
 * must also export the same modules.
 */
import { describe, expect, test } from "bun:test";
import { execFileSync } from "node:child_process";
import { VERSION } from "../../src/lib/version.ts";
import { programOf, ROOT } from "../support/runtimes.ts";
import { exists, filesUnder, textOf } from "../support/source.ts";

interface Manifest {
  readonly version: string;
  readonly exports: Readonly<Record<string, { readonly types: { readonly default: string } }>>;
  readonly scripts: Readonly<Record<string, string>>;
  readonly browser: Readonly<Record<string, false>>;
  readonly dependencies: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
  readonly peerDependenciesMeta: Readonly<Record<string, { readonly optional: boolean }>>;
  readonly devDependencies: Readonly<Record<string, string>>;
}

interface DenoManifest {
  readonly version: string;
  readonly exports: Readonly<Record<string, string>>;
  readonly imports: Readonly<Record<string, string>>;
}

const manifest = JSON.parse(textOf("package.json")) as Manifest;
const deno = JSON.parse(textOf("deno.json")) as DenoManifest;
const { imports } = deno;
/** The package versions that this repository installs. */
const versions = new Map(Object.entries({ ...manifest.dependencies, ...manifest.devDependencies }));

const OF_THE_COMMAND = ["commander", "fastest-levenshtein", "jsonc-parser"];

describe("packages", () => {
  test("the library and the changelog have the version of package.json", () => {
    expect([VERSION, /^## (\d\S+)/m.exec(textOf("CHANGELOG.md"))?.[1]]).toEqual([
      manifest.version,
      manifest.version,
    ]);
  });

  test("package.json names an exact version for every development package", () => {
    expect(Object.values(manifest.devDependencies).filter((version) => !/^\d+\.\d+\.\d+$/.test(version)))
      .toEqual([]);
  });

  test("package.json lets users get newer releases of the dependencies", () => {
    expect(Object.values(manifest.dependencies).filter((range) => !range.startsWith("^"))).toEqual([]);
  });

  test("package.json names the versions of each peer dependency", () => {
    expect(Object.values(manifest.peerDependencies).filter((range) => !range.startsWith("^"))).toEqual([]);
  });

  test("the scripts of npm start and npm pack are plain calls of node, which each shell can run", () => {
    for (const name of ["start", "prepack", "preprepare"]) {
      expect(manifest.scripts[name]).toMatch(/^node \S+$/);
    }
  });

  test("each peer dependency is optional or also a dependency, because Yarn installs no peers", () => {
    const { peerDependencies, peerDependenciesMeta, dependencies } = manifest;
    const needed = Object.entries(peerDependencies).filter(([name]) => !peerDependenciesMeta[name]?.optional);
    expect(needed.filter(([name, range]) => dependencies[name] !== range)).toEqual([]);
  });

  test("package-lock.json names no registry", () => {
    expect(textOf("package-lock.json")).not.toContain('"resolved"');
  });

  test("deno.json has an import for every dependency of package.json", () => {
    const names = Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies });
    expect(names.filter((name) => imports[name] === undefined)).toEqual([]);
  });

  test("deno.json and package.json name the same versions", () => {
    const mapped = Object.entries(imports).filter(([, target]) => target.startsWith("npm:"));
    const wanted = (name: string): string => {
      // An entry that ends with a slash stands for all paths inside the package.
      const inside = name.endsWith("/") ? name.slice(0, -1) : undefined;
      return inside === undefined
        ? `npm:${name}@${versions.get(name)}`
        : `npm:/${inside}@${versions.get(inside)}/`;
    };
    expect(mapped.filter(([name, target]) => target !== wanted(name))).toEqual([]);
  });

  test("every npm package version in a source file is one that package.json allows", () => {
    const allowed: Readonly<Record<string, string>> = {
      ...manifest.dependencies,
      ...manifest.peerDependencies,
    };
    const found = filesUnder(["mod.ts", "src", "transports"], [".ts"]).flatMap((file) =>
      [...textOf(file).matchAll(/orFromNpm<\w+>\("(@?[^@"]+)@([^"/]+)/g)]
        .map(([, name = "", version = ""]) => ({ file, name, version }))
    );
    expect(new Set(found.map(({ name }) => name))).toEqual(
      new Set(
        Object.keys(allowed).filter((name) =>
          !["react", "vue", "@ai-sdk/react", "@hocuspocus/server", "@redis/client"].includes(name) &&
          !OF_THE_COMMAND.includes(name)
        ),
      ),
    );
    // package.json may allow several version ranges (`a || b`). Deno rejects that syntax in an import, so
    // each import must use just one of the ranges.
    const wrong = found.filter(({ name, version }) => !allowed[name]?.split(" || ").includes(version));
    expect(wrong).toEqual([]);
  });

  test("source files import optional packages inside `try`, because otherwise webpack fails if such a package is missing", () => {
    const source = filesUnder(["mod.ts", "src", "transports"], [".ts"]).map(textOf).join("");
    const tried = [...source.matchAll(/try \{(.*?)\} catch/gs)].join("");
    const importsIn = (text: string, name: string): number => text.split(`await import("${name}`).length - 1;
    // These need no `try`, because each belongs to one module, which only applications with that package import.
    const alwaysThere = [
      "socket.io-adapter",
      "react",
      "vue",
      "@ai-sdk/react",
      "@hocuspocus/server",
      "y-protocols",
      "yjs",
    ];
    const names = Object.keys(manifest.peerDependenciesMeta).filter((name) => !alwaysThere.includes(name));
    for (const name of names) {
      expect(importsIn(source, name)).toBeGreaterThan(0);
      // `tried` contains each `try` block twice: once as the whole match and once as a capture group.
      expect(importsIn(tried, name)).toBe(2 * importsIn(source, name));
    }
  });

  test("src/lib/vendor matches what scripts/vendor.mjs generates from the installed cbor-x", () => {
    const copy = execFileSync(programOf("bun"), ["scripts/vendor.mjs", "--print"], {
      cwd: ROOT,
      encoding: "utf8",
    });
    expect(copy === textOf("src/lib/vendor/cbor_x.mjs")).toBe(true);
  });
});

test("the `browser` field of package.json names only existing modules, and peer dependencies", () => {
  const sources = Object.keys(manifest.browser).filter((name) => !(name in manifest.peerDependencies)).map((
    file,
  ) => file.replace("./dist/", "").replace(/\.js$/, ".ts"));
  expect(sources.filter((file) => !exists(file))).toEqual([]);
});

test("package.json and deno.json have the same version and export the same modules", () => {
  const sources = Object.entries(manifest.exports).map(([name, { types }]) => [
    name,
    types.default.replace("./dist/", "./").replace(/\.d\.ts$/, ".ts"),
  ]);
  expect(Object.fromEntries(sources)).toEqual(deno.exports);
  expect(manifest.version).toBe(deno.version);
});
