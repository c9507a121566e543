/** Runs a node as a process, for `flotilla serve`, `examples/node.ts` and `examples/witness.ts`. */
import process from "node:process";
import type { DrainOptions, Listener, Logger } from "../mod.ts";
import { FlotillaError } from "../src/lib/errors.ts";
import { withOwnAddress } from "./node_address.ts";
import { type Environment, readEnvironment } from "./node_environment.ts";
import { type NodeSettings, parseFlags } from "./node_flags.ts";
import { type NodeOptions, optionsOf, withoutSecrets } from "./node_options.ts";
import { hintFor } from "./node_remedies.ts";
import { plain } from "./terminal.ts";

const PARENT_CHECK_MS = 250;
const SECOND_SIGNAL_EXIT = 1;

const log: Logger = { debug() {}, info: say("info"), warn: say("warn"), error: say("error") };

const deno = (globalThis as { Deno?: typeof Deno }).Deno;

/** The program that runs a node. */
export interface Program {
  /** The name in usage and error messages. */
  readonly file: string;
  /** Whether the node is a witness, whatever the flags say. */
  readonly isWitness?: boolean;
  /** Whether a node that listens on loopback admits everybody if it has no sign-in. */
  readonly isExample?: boolean;
}

/** Runs the node that the flags describe. */
export async function runNode(
  program: Program,
  args: readonly string[] = deno?.args ?? process.argv.slice(2),
): Promise<void> {
  if (deno !== undefined) await askForNetwork(deno, program.file);
  const mayReadEnv = deno === undefined || deno.permissions.querySync({ name: "env" }).state === "granted";
  const given: Environment = mayReadEnv ? process.env : {};
  try {
    const env = await readEnvironment(given, log.warn);
    const parsed = parseFlags(args, (name) => env.get(name), log.warn);
    if (parsed.kind === "help") return console.log(parsed.text);
    if (parsed.kind === "wrong") fail(2, parsed.message);
    await configure(parsed.settings, program, given);
  } catch (thrown) {
    if (!(thrown instanceof FlotillaError)) throw thrown;
    fail(thrown.code === "invalid-option" ? 2 : 1, thrown.message);
  }
}

/** Combines the settings with the file of `--config`, and runs or prints the result. */
async function configure(given: NodeSettings, program: Program, env: Environment): Promise<void> {
  // Import the library only now: on Deno, the import needs permissions, which `askForNetwork()` requests
  // first.
  const config = given.config === undefined
    ? undefined
    : (await import("./node_config.ts")).readConfig(given.config);
  const id = given.id ?? config?.options.cluster?.nodeId ?? "witness";
  const settings = program.isWitness ? { ...given, id, witness: id } : given;
  if (settings.check || config !== undefined) {
    (await import("./node_check.ts")).checkSettings(settings, config);
  }
  const { withSignIn } = await import("./node_sign_in.ts");
  const located = await withOwnAddress(optionsOf(settings, config?.options), log.warn);
  // A node that cannot start prints only why.
  const warnings: string[] = [];
  const options = withSignIn(located, settings.allowAnonymous, program.isExample === true, warnings);
  if (!settings.check) return await run(options, settings.noticeMs, env, warnings);
  for (const warning of warnings) log.warn(warning);
  // Warns of keys and claims as a start would.
  if (options.jwt) (await import("../src/addons/jwt/mod.ts")).jwt({ ...options.jwt, logger: log });
  console.log(plain(withoutSecrets({ ...options, noticeMs: settings.noticeMs }), true));
}

async function run(
  options: NodeOptions,
  noticeMs: number | undefined,
  env: Environment,
  warnings: readonly string[],
): Promise<void> {
  const { createCluster, serve } = await import("../mod.ts");
  const access = options.jwt &&
    (await import("../src/addons/jwt/mod.ts")).jwt({ ...options.jwt, logger: log });
  const { callsOf, startWebhook } = await import("./node_backend.ts"), calls = callsOf(options);
  const protocols = options.centrifuge &&
    [(await import("../src/addons/centrifuge/mod.ts")).centrifuge(options.centrifuge)];
  const apiToken = options.serve.apiToken ?? (options.cluster.dev ? undefined : crypto.randomUUID());
  const cluster = createCluster({
    ...options.cluster,
    logger: log,
  });
  startWebhook(cluster, options);
  if (options.outbox) await (await import("./node_outbox.ts")).startOutbox(cluster, options.outbox);
  cluster.on("fatal", ({ message }) => fail(1, message));
  cluster.on("drain", ({ left, moved, batch }) => log.info("clients move", { batch, moved, left }));
  let listener: Listener | undefined = undefined;
  const leave = async (options: DrainOptions): Promise<void> => {
    const { moved, refused, timedOut, ms } = await cluster.shutdown({ noticeMs, ...options });
    await listener?.close();
    const others = [[refused, "found no other node"], [timedOut, "did not move in time"]] as const;
    const rest = others.filter(([count]) => count > 0).map(([count, what]) => `, ${count} ${what}`).join(
      "",
    );
    console.log(`left after ${(ms / 1_000).toFixed(1)} s: ${moved} clients moved${rest}`);
    process.exit(0);
  };
  // Whether this process has received a signal. A second signal ends the process at once. POST
  // /api/shutdown must not count as the first signal, because Kubernetes may call that endpoint in a
  // preStop hook and then send SIGTERM.
  let signalled = false;
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    process.on(signal, () => {
      if (signalled) process.exit(SECOND_SIGNAL_EXIT);
      signalled = true;
      leave({}).catch((thrown) => fail(1, String(thrown)));
    });
  }
  listener = await serve(cluster, {
    ...options.serve,
    ...access,
    ...calls,
    protocols,
    ...apiToken === undefined ? {} : { apiToken },
    shutdown: leave,
  });
  await cluster.start();
  for (const warning of warnings) log.warn(warning);
  if (isInShellOfNpm(env)) {
    if (!options.cluster.dev) {
      log.warn(
        "npm and npx may not pass SIGTERM on: in production, run flotilla itself, or begin the script with exec",
      );
    }
    onParentEnd(() => void (signalled || leave({}).catch((thrown) => fail(1, String(thrown)))));
  }
  console.log(`listening on ${listener.url} as ${cluster.nodeId}`);
  console.log(`the console is at ${listener.url}/console`);
  if (options.serve.apiToken === undefined && apiToken !== undefined) {
    console.log(`try the API: curl -H 'authorization: Bearer ${apiToken}' ${listener.url}/api/cluster`);
  }
}

/** Whether npm has started a shell that waits for this process. On SIGTERM, that shell ends and leaves it behind. */
function isInShellOfNpm(env: Environment): boolean {
  return /(^|&& *)(\w+=\S* +)*["']?flotilla\b[^&]*$/.test(env["npm_lifecycle_script"] ?? "");
}

function onParentEnd(listener: () => void): void {
  const { ppid } = process;
  const timer = setInterval(() => {
    if (process.ppid === ppid) return;
    clearInterval(timer);
    listener();
  }, PARENT_CHECK_MS);
}

/** Logs each event as one line of JSON on standard error. */
function say(level: string): Logger["info"] {
  return (message, fields) => {
    const hint = hintFor([message, fields?.["reason"], fields?.["remedy"]].join("; "));
    console.error(JSON.stringify({ time: new Date().toISOString(), level, message, ...fields, hint }));
  };
}

/**
 * Checks Deno's network permission, and prompts for it on a terminal. If it is not granted, prints a command
 * line with the required flags and exits.
 */
async function askForNetwork({ permissions, stdin }: typeof Deno, file: string): Promise<void> {
  const network = { name: "net" } as const;
  const ask = stdin.isTerminal() ? permissions.request : permissions.query;
  if ((await ask.call(permissions, network)).state === "granted") return;
  fail(
    1,
    `a node needs access to the network: deno run -A ${file} (or, instead of -A: --allow-net --allow-env)`,
  );
}

function fail(code: number, message: string): never {
  const hint = hintFor(message);
  console.error(plain(hint === undefined ? message : `${message} (${hint})`));
  process.exit(code);
}
