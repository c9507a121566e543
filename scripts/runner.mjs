/**
 * Runs test files on the three runtimes. Used by test.mjs and verify.mjs.
 *
 * On Deno and Node, one process runs several small files in sequence, because starting a process and loading
 * `expect` usually takes longer than running a small file. If the process hangs or crashes, the runner
 * reports the current file as failed and runs the remaining files in a new process. Bun starts so fast that
 * each file gets its own process.
 */
import { spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { availableParallelism, setPriority, tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import process from "node:process";
import { TEST_TIMEOUT_MS } from "../test/support/patience.mjs";
import { root, runtimes } from "./install.mjs";
import { readJunit } from "./junit.mjs";
import { LONG_MARK } from "./long_tests.mjs";
import { kindOf } from "./test_kinds.mjs";

/** How many files of each kind (see test_kinds.mjs) run at once: one for each two cores. */
const JOBS_PER_KIND = Math.max(1, Math.floor(availableParallelism() / 2));
/** The niceness of files in virtual time. They would otherwise take the processor from files that have deadlines. */
const VIRTUAL_TIME_NICE = 5;
/** On a busy machine, such a file gets about a third of another's time. So it may take this many times as long. */
const VIRTUAL_TIME_PATIENCE = 3;
/** Maximum number of files that one process runs. */
const FILES_PER_PROCESS_MAX = 8;
/**
 * A test file that starts no test for this long counts as hung: its processes are killed, and it fails. Bun only
 * reports the end of a test, so there the limit counts from that report.
 */
const FILE_TIMEOUT_MS = { reduced: 180_000, full: 3_000_000 };
/** The timeout for a test file that starts its own processes. The slowest takes an hour in a full run. */
const MIXED_TIMEOUT_MS = { reduced: 180_000, full: 4_200_000 };
/**
 * Node caches compiled code here. Without this cache, Node would compile the same code again for each test
 * file. That would take a quarter of the processor time.
 */
const COMPILE_CACHE = join(root, "node_modules", ".cache", "node");
/** How many milliseconds each test file took when it last ran. */
const DURATIONS = join(root, ".cache", "test_durations.json");
/** Only this many characters at the end of a process's output are kept. */
const OUTPUT_CHARS_MAX = 64_000;
/** How long to wait until the pipes of a killed process have closed. */
const PIPES_CLOSE_MS = 2_000;

/** For each running test process, the function that kills it. */
const killers = new Set();

function killGroup(pid) {
  try {
    process.kill(-pid, "SIGKILL");
  } catch {
    // The processes have already ended.
  }
}

/**
 * Kills a test process and all processes that it has started. `startChild()` puts each child in its own
 * process group, and records the child's pid as a file name in `groupsFolder`.
 */
function killTest(pid, groupsFolder) {
  killGroup(pid);
  for (const name of readdirSync(groupsFolder)) killGroup(Number(name));
}

/** Lets a test process, which leads a session of its own, give way to the others. */
function lowerPriority(pid) {
  try {
    setPriority(pid, VIRTUAL_TIME_NICE);
    // Linux divides the processor among sessions first, by a niceness of their own.
    writeFileSync(`/proc/${pid}/autogroup`, String(VIRTUAL_TIME_NICE));
  } catch {
    // The process has ended already, or the system has no such file.
  }
}

/**
 * Ends this process on SIGINT, SIGTERM or SIGHUP. Whenever this process ends, kills all tests that still run.
 */
export function stopOnSignals() {
  process.on("exit", () => killers.forEach((kill) => kill()));
  for (const [signal, code] of [["SIGINT", 130], ["SIGTERM", 143], ["SIGHUP", 129]]) {
    process.on(signal, () => process.exit(code));
  }
}

/**
 * Returns the sorted paths of all test files. The paths are relative to the repository's root and use forward
 * slashes.
 */
export function testFiles() {
  const found = [];
  const walk = (folder) => {
    for (const entry of readdirSync(join(root, folder), { withFileTypes: true })) {
      const path = `${folder}/${entry.name}`;
      if (entry.isDirectory()) walk(path);
      else if (entry.name.endsWith(".test.ts")) found.push(path);
    }
  };
  walk("test");
  return found.sort();
}

/**
 * Whether a test file starts runtimes itself. Such a file runs only once, on Node. Files that end in
 * `.verify.ts` take minutes and run only in `npm run verify`.
 */
export const isMixed = (file) => /\.(mixed\.test|verify)\.ts$/.test(file);

/** Whether a test file has a `longTest`. */
export const hasLongTests = (file) =>
  readFileSync(resolve(root, file), "utf8").includes('/support/long_test.ts"');

/**
 * The test files whose subject differs between the runtimes: sockets, HTTP servers, TLS, DNS, timers and codecs.
 * `npm test` runs these on all three runtimes, and each other file on one. `npm run verify -- runtimes` runs the
 * other files on all three.
 */
const RUNS_ON_ALL = [
  /^test\/lib\/(cbor|checksum|clock|codec|dial|dns|runtime|standard_socket)\./,
  /^test\/client\/(connect|realms|sockets|tokens)\./,
  /^test\/peers\/link\/(capabilities|protection)\./,
  /^test\/protocol\/(centrifuge|events|plain|sdk)\./,
  /^test\/addons\/(actors|centrifuge|hocuspocus)\/clients\./,
  /^test\/server\/http_clients\/polls\./,
  /^test\/delivery\/connection\/(foreign_socket|slow_consumer)\./,
  /^test\/server\/(acceptor|adapter_ends|adapters|api_backup|api_streams|attach|bodies|compress|limits|tls)\./,
  /^test\/server\/(frameworks|idle_connections|message_limits|private_parts|server_close|strangers|unread_replies)\./,
  /^test\/server\/(bun_\w+|deno_\w+|ws_\w+|\w+_sockets|\w+_writes)\./,
  /^test\/addons\/backend\/posting\./,
  /^test\/operations\/folders\./,
  /^test\/raft\/storage\/modes\./,
  /^test\/delivery\/stream\/source\./,
  /^test\/transports\/(ws_sockets|brokers\/(broker_tls|tls))\./,
];
export const runsOnOne = (file) => !isMixed(file) && !RUNS_ON_ALL.some((pattern) => pattern.test(file));

/**
 * Returns the runtimes on which to run `file`. If one runtime is enough, a hash of the file's path picks it
 * from `names`. The examples of a file need a process of their own, so they run on Bun, which starts fastest.
 */
export function runtimesFor(file, names, { everywhere, examples }) {
  if (isMixed(file)) return ["node"];
  if (everywhere || !runsOnOne(file)) return names;
  if (file in examples && names.includes("bun")) return ["bun"];
  const sum = [...file].reduce((total, letter) => total + letter.charCodeAt(0), 0);
  return [names[sum % names.length]];
}

/** Bun matches a pattern against a name whose parts are joined with a space, not with ` > `. */
const joinedAsInBun = (name) => name.replaceAll(" > ", " ");
const anyOf = (texts) =>
  texts.map((text) => joinedAsInBun(text).replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|");

/**
 * Returns the regular expression for the names of the tests to run, or undefined to run all tests. Without `long`,
 * it selects the `examples`. With `long`, it selects each `longTest` and all tests that are not `examples`. If
 * `examples` is undefined, every ordinary test counts as an example.
 */
function patternFor(examples, long) {
  if (!long) return examples && anyOf(examples);
  if (examples === undefined) return anyOf([LONG_MARK]);
  return examples.length === 0 ? undefined : `${anyOf([LONG_MARK])}|^(?![^]*(?:${anyOf(examples)}))`;
}

function commandFor(runtime, files, junitFile, pattern) {
  if (runtime === "bun") {
    const report = ["--reporter=junit", `--reporter-outfile=${junitFile}`];
    const filter = pattern === undefined ? [] : [`--test-name-pattern=${pattern}`];
    return ["test", `--timeout=${TEST_TIMEOUT_MS}`, ...report, ...filter, `./${files[0]}`];
  }
  const flags = {
    deno: ["run", "-A", "--no-check", "--quiet"],
    node: ["--import", "./test/support/register.mjs", "--disable-warning=ExperimentalWarning"],
  };
  return [...flags[runtime], "test/support/run_files.mjs", ...files];
}

/**
 * Returns `{ startedAt, tests, running, lastTestAt }` for each file that the process has begun, in order.
 * `running` is the name of a test that has started and not ended. `lastTestAt` is when the latest test
 * started. On Bun, neither is set.
 */
function readFiles(runtime, folder, startedAt) {
  try {
    if (runtime === "bun") {
      return [{ startedAt, tests: readJunit(readFileSync(join(folder, "junit.xml"), "utf8")) }];
    }
    const files = [];
    // Skips the text after the last line break: it is empty, or a line that was not completely written.
    for (const line of readFileSync(join(folder, "results.jsonl"), "utf8").split("\n").slice(0, -1)) {
      const { event, at, ...test } = JSON.parse(line);
      const file = files.at(-1);
      if (event === "file") files.push({ startedAt: at, tests: [], running: undefined });
      else if (event === "start") Object.assign(file, { running: test.name, lastTestAt: at });
      else {
        file.tests.push(test);
        file.running = undefined;
      }
    }
    return files;
  } catch {
    return [];
  }
}

/** Returns the output of a test process without the lines about tests that passed. */
function complaints(output) {
  // deno-lint-ignore no-control-regex
  const plain = output.replace(/\x1b\[[0-9;]*m/g, "");
  return plain.split("\n").filter((line) => !line.startsWith("(pass)")).join("\n").trim();
}

/**
 * Runs `files` in one process. Resolves with a result for each file that the process began to run:
 * `{ file, runtime, ms, tests: [{ name, outcome, ms, error? }], problem: string | undefined, output }`.
 * `problem` describes a failure outside the tests, such as a hang, a crash, or a file without tests.
 */
async function runProcess({ files, runtime, kind }, { full, long, envFor, examples }) {
  const env = await envFor(files);
  const pattern = patternFor(examples[files[0]], long);
  const folder = mkdtempSync(join(tmpdir(), "flotilla-test-"));
  const groupsFolder = join(folder, "groups");
  mkdirSync(groupsFolder);
  const limitMs = (isMixed(files[0]) ? MIXED_TIMEOUT_MS : FILE_TIMEOUT_MS)[full ? "full" : "reduced"] *
    (kind === "virtual-time" ? VIRTUAL_TIME_PATIENCE : 1);
  const startedAt = Date.now();
  const args = commandFor(runtime, files, join(folder, "junit.xml"), pattern);
  const child = spawn(runtimes[runtime].command, args, {
    cwd: root,
    detached: true,
    stdio: ["ignore", "pipe", "pipe"],
    env: {
      ...process.env,
      NO_COLOR: "1",
      PATH: `${join(root, "node_modules", ".bin")}:${process.env.PATH ?? ""}`,
      NODE_COMPILE_CACHE: COMPILE_CACHE,
      FLOTILLA_TEST_RESULTS: join(folder, "results.jsonl"),
      FLOTILLA_TEST_GROUPS: groupsFolder,
      FLOTILLA_TEST_TIMEOUT_MS: String(TEST_TIMEOUT_MS),
      FLOTILLA_TEST_PATTERN: pattern ?? "",
      FLOTILLA_FULL: full ? "1" : long ? "short" : "0",
      ...env,
    },
  });
  if (kind === "virtual-time" && child.pid !== undefined) lowerPriority(child.pid);
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8");
    stream.on("data", (text) => output = (output + text).slice(-OUTPUT_CHARS_MAX));
  }
  const kill = () => killTest(child.pid, groupsFolder);
  if (child.pid !== undefined) killers.add(kill);
  let bunTestEndedAt;
  child.stderr.on("data", (text) => {
    if (runtime === "bun" && /^\((pass|fail)\) /m.test(text)) bunTestEndedAt = Date.now();
  });
  let timedOut = false;
  let timer;
  const killAtLimit = () => {
    const file = readFiles(runtime, folder, startedAt).at(-1);
    const begunAt = bunTestEndedAt ?? file?.lastTestAt ?? file?.startedAt ?? startedAt;
    const leftMs = begunAt + limitMs - Date.now();
    timedOut = leftMs <= 0;
    if (timedOut) kill();
    else timer = setTimeout(killAtLimit, leftMs);
  };
  killAtLimit();
  const closed = new Promise((resolve) => child.on("close", resolve));
  const ended = await new Promise((resolve) => {
    child.on("error", (error) => resolve({ error }));
    child.on("exit", (code, signal) => resolve({ code, signal }));
  });
  clearTimeout(timer);
  if (child.pid !== undefined) {
    // Kills any processes that the test file left running.
    kill();
    killers.delete(kill);
    let late;
    await Promise.race([closed, new Promise((resolve) => late = setTimeout(resolve, PIPES_CLOSE_MS))]);
    clearTimeout(late);
  }
  const ran = readFiles(runtime, folder, startedAt);
  if (ran.length === 0) ran.push({ startedAt, tests: [] });
  rmSync(folder, { recursive: true, force: true });
  let ending = `exited with ${ended.code ?? ended.signal}`;
  if (timedOut) ending = `was killed after ${limitMs / 1000} s`;
  if (ended.error) ending = `did not start: ${ended.error.message}`;
  // Bun lists the tests that do not match the pattern as skipped.
  const isLeftOut = ({ name, outcome }) =>
    outcome === "skipped" && !new RegExp(pattern ?? "").test(joinedAsInBun(name));
  const wanted = long ? undefined : examples[files[0]];
  return ran.map(({ startedAt, tests: listed, running }, index) => {
    const next = ran[index + 1], tests = listed.filter((test) => !isLeftOut(test));
    const failed = tests.some((each) => each.outcome === "failed");
    const absent = wanted?.find((text) => !tests.some(({ name }) => name.includes(text)));
    let problem;
    if (running !== undefined) problem = `${ending} during the test "${running}"`;
    else if (next === undefined && (timedOut || (ended.code !== 0 && !failed))) problem = ending;
    else if (absent !== undefined) {
      problem = `no test is named "${absent}"; correct scripts/long_tests.mjs or scenarios.mjs`;
    } else if (tests.length === 0) problem = "no test ran";
    const ms = (next?.startedAt ?? Date.now()) - startedAt;
    return { file: files[index], runtime, ms, tests, problem, output: next ? "" : complaints(output) };
  });
}

/**
 * Splits `files` into lists of at most `max` files. Adjacent files go into different lists, because slow
 * files are often next to each other.
 */
function split(files, max) {
  const count = Math.ceil(files.length / max);
  return Array.from({ length: count }, (_, list) => files.filter((_, index) => index % count === list));
}

function readDurations() {
  try {
    return JSON.parse(readFileSync(DURATIONS, "utf8"));
  } catch {
    return {};
  }
}

/** Estimates the duration of a file that has never run here from its length. */
const guessedMs = (file) => statSync(resolve(root, file)).size / 3;

/**
 * Runs `files` on the runtimes `names`. The options are:
 * - `onFile`: called with the result of each file.
 * - `everywhere`: files that normally run on only one runtime run on all of `names`.
 * - `full`: tests run their full number of rounds. Also, files that start runtimes themselves run last and
 *   alone, so that other tests do not distort their measurements.
 * - `examples`: for some files, parts of the names of the only tests to run. Each such file has its own process.
 * - `long`: runs the tests that a run without this option leaves out: each `longTest`, and the tests of a file in
 *   `examples` that are not its examples.
 * - `envFor(files)`: returns additional environment variables for the process that runs `files`. May be
 *   async.
 */
export async function runFiles(files, names, options = {}) {
  const { full = false, long = false, everywhere = false, examples = {} } = options;
  const { envFor = () => ({}), onFile = () => {} } = options;
  const results = [];
  // Starts the longest processes first. Otherwise one of them could be left running at the end while the other
  // CPUs are idle.
  const durations = readDurations();
  const keyOf = (file) => long ? `${file} ${LONG_MARK}` : file;
  const msOf = ({ files }) =>
    files.reduce((sum, file) => sum + (durations[keyOf(file)] ?? guessedMs(file)), 0);
  const longestFirst = (a, b) => msOf(b) - msOf(a);
  /** Returns the processes that run the files of one kind, apart from those that start runtimes themselves. */
  const queueOf = (kind) => {
    const ofKind = files.filter((file) => !isMixed(file) && kindOf(file) === kind);
    return names.flatMap((runtime) => {
      const own = ofKind.filter((file) =>
        runtimesFor(file, names, { everywhere, examples }).includes(runtime)
      );
      const max = full || long || runtime === "bun" ? 1 : FILES_PER_PROCESS_MAX;
      const alone = split(own.filter((file) => file in examples), 1);
      const together = split(own.filter((file) => !(file in examples)), max);
      return [...alone, ...together].map((files) => ({ files, runtime, kind }));
    }).sort(longestFirst);
  };
  /** Runs files until all `queues` are empty. Prefers the first queue. */
  const drain = async (...queues) => {
    const nextQueue = () => queues.find((queue) => queue.length > 0);
    for (let queue = nextQueue(); queue !== undefined; queue = nextQueue()) {
      const next = queue.shift();
      const ran = await runProcess(next, { full, long, envFor, examples });
      results.push(...ran);
      for (const result of ran) onFile(result);
      const remaining = next.files.slice(ran.length);
      if (remaining.length > 0) queue.unshift({ ...next, files: remaining });
    }
  };
  const mixed = files.filter(isMixed).map((file) => ({ files: [file], runtime: "node", kind: "demanding" }))
    .sort(longestFirst);
  const [demanding, realTime, virtualTime] = ["demanding", "real-time", "virtual-time"].map(queueOf);
  await Promise.all(
    Array.from({ length: JOBS_PER_KIND }).flatMap(() => [
      drain(full ? [] : mixed, demanding, realTime, virtualTime),
      drain(realTime, virtualTime),
      drain(virtualTime),
    ]),
  );
  if (full) {
    await drain(mixed);
  } else {
    for (const { file, ms } of results) durations[keyOf(file)] = ms;
    mkdirSync(dirname(DURATIONS), { recursive: true });
    writeFileSync(DURATIONS, JSON.stringify(durations));
  }
  return results;
}
