/**
 * Installs the programs that the selected tests need (brokers, a browser) as Debian packages, before the
 * tests run.
 */
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { root } from "./install.mjs";

/**
 * The programs that tests need.
 * - `program`: the name of the program and of its Debian package.
 * - `supports`: the modules of `test/` that use the program. Test files that import one of them need it.
 * - `at`: the program's path, for programs that do not support `--version`. `*` stands for one folder.
 * - `named`: an environment variable with the path of a program to use instead.
 * - `kind`: `--without-KIND` skips the tests that need the program.
 */
const NEEDS = [
  {
    supports: ["support/rabbitmq.ts", "support/broker_ways.ts"],
    program: "rabbitmq-server",
    at: "/usr/lib/rabbitmq/bin/rabbitmq-server",
    kind: "brokers",
  },
  {
    supports: ["support/redis.ts", "support/broker_ways.ts"],
    program: "redis-server",
    named: "REDIS_SERVER",
    kind: "brokers",
  },
  { supports: ["support/prometheus.ts"], program: "prometheus", kind: "brokers" },
  { supports: ["support/python.ts"], program: "python3", kind: "brokers" },
  {
    supports: ["support/postgres.ts"],
    program: "postgresql",
    at: "/usr/lib/postgresql/*/bin/postgres",
    kind: "brokers",
  },
  { supports: ["support/pgbouncer.ts"], program: "pgbouncer", at: "/usr/sbin/pgbouncer", kind: "brokers" },
  { supports: ["support/browser.ts"], program: "chromium", named: "CHROMIUM_PATH", kind: "browser" },
  ...[
    ["firefox-esr", "/usr/bin/firefox-esr"],
    ["libwebkit2gtk-4.1-0", "/usr/lib/*/webkit2gtk-4.1/MiniBrowser"],
    ["xvfb", "/usr/bin/xvfb-run"],
    ["xauth", "/usr/bin/xauth"],
  ].map(([program, at]) => ({ supports: ["support/other_browsers.ts"], program, at, kind: "browser" })),
  { supports: ["support/nginx.ts"], program: "nginx", at: "/usr/sbin/nginx", kind: "browser" },
];

/** The environment variables that make tests skip everything that needs a broker or a browser. */
const VARIABLES = { brokers: "FLOTILLA_WITHOUT_BROKERS", browser: "FLOTILLA_WITHOUT_BROWSER" };

/** The options `--without-brokers` and `--without-browser`, as parseArgs takes them. */
export const withoutOptions = Object.fromEntries(
  Object.keys(VARIABLES).map((kind) => [`without-${kind}`, { type: "boolean", default: false }]),
);

/** Returns the kinds of tests to skip (`brokers`, `browser`). `values` are the options from `parseArgs`. */
export const leftOut = (values) => Object.keys(VARIABLES).filter((kind) => values[`without-${kind}`]);

/** Returns the environment variables that turn off the given kinds of tests (`brokers`, `browser`). */
export const withoutEnv = (kinds) => Object.fromEntries(kinds.map((kind) => [VARIABLES[kind], "1"]));

const runs = (program) => spawnSync(program, ["--version"], { stdio: "ignore" }).status === 0;

function exists(pattern) {
  const [start, rest] = pattern.split("*");
  if (rest === undefined) return existsSync(start);
  return existsSync(start) && readdirSync(start).some((name) => existsSync(start + name + rest));
}

const imports = (file, supports) => {
  const text = readFileSync(join(root, file), "utf8");
  return supports.some((support) => text.includes(`/${support}"`));
};

/** Returns the brokers that `files` need, as program names. Returns none if `without` contains `brokers`. */
export const brokersFor = (files, without) =>
  NEEDS.filter(({ kind, supports }) =>
    kind === "brokers" && !without.includes(kind) && files.some((file) => imports(file, supports))
  ).map(({ program }) => program);

const installLine = (programs) =>
  `apt-get update && apt-get install -y --no-install-recommends ${programs.join(" ")}`;

/**
 * Installs the programs that `files` need, except the kinds in `without`. If one cannot be installed, throws an Error,
 * unless `mayLack` is set.
 * @returns The rows of `NEEDS` whose programs are missing.
 */
export function installNeeded(files, without = [], { mayLack = false } = {}) {
  const lacking = [];
  for (const need of NEEDS) {
    const { supports, program, at, named, kind } = need;
    const isThere = () => at === undefined ? runs(program) : exists(at);
    if (without.includes(kind) || !files.some((file) => imports(file, supports))) continue;
    const skip = `skip the tests that need it: npm test -- --without-${kind}`;
    const other = named === undefined ? undefined : process.env[named];
    if (other !== undefined) {
      if (runs(other)) continue;
      throw new Error(`${named} is set to ${other}, which does not start; unset ${named}, or ${skip}`);
    }
    if (isThere()) continue;
    const install = installLine([program]);
    if (process.getuid?.() === 0) {
      process.stderr.write(`installing ${program} ...\n`);
      spawnSync("sh", ["-c", install], { stdio: ["ignore", "ignore", "inherit"], timeout: 600_000 });
      if (isThere()) continue;
    }
    if (mayLack) {
      lacking.push(need);
      continue;
    }
    const name = named === undefined ? "" : ` set ${named} to the path of an installed one;`;
    throw new Error(
      `the tests need ${program}, which could not be installed. Run as root: ${install};${name} or ${skip}`,
    );
  }
  return lacking;
}

/**
 * Groups `files` by the kinds of tests that each must skip. A missing program concerns only the files that need it, so
 * the tests of Redis run without RabbitMQ.
 * @returns A list of `{ files, without }`.
 */
export function groupedByNeeds(files, without, lacking) {
  const groups = new Map();
  for (const file of files) {
    const kinds = lacking.filter(({ supports }) => imports(file, supports)).map(({ kind }) => kind);
    const all = [...new Set([...without, ...kinds])].sort();
    if (!groups.has(`${all}`)) groups.set(`${all}`, { files: [], without: all });
    groups.get(`${all}`).files.push(file);
  }
  return [...groups.values()];
}

/** Returns lines that name the files in which tests were skipped for each missing program, and how to get it. */
export function lackingReport(files, lacking) {
  const lines = lacking.map(({ program, supports, named }) => {
    const needing = files.filter((file) => imports(file, supports));
    const shown = needing.slice(0, 3).join(", ") +
      (needing.length > 3 ? `, and ${needing.length - 3} more` : "");
    const other = named === undefined ? "" : ` (or set ${named} to the path of one)`;
    return `${program} is missing${other}, so tests were skipped in ${shown}\n`;
  });
  if (lines.length === 0) return "";
  return `${lines.join("")}To run them on Debian, first run as root: ${
    installLine(lacking.map(({ program }) => program))
  }\n`;
}
