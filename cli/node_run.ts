/** Runs a node as a process, for `flotilla serve`, `examples/node.ts` and `examples/witness.ts`. */
import { hostname } from "node:os";
import process from "node:process";
import type { ClusterOptions, DrainOptions, Listener, Logger, RouteOptions } from "../mod.ts";
import { matcherOf } from "../src/lib/pattern.ts";
import { type NodeSettings, parseFlags } from "./node_flags.ts";

const PORT_DEFAULT = 8080;
const SECOND_SIGNAL_EXIT = 1;

const log: Logger = { debug() {}, info: say("info"), warn: say("warn"), error: say("error") };

const deno = (globalThis as { Deno?: typeof Deno }).Deno;

/**
 * Runs the node that the flags describe.
 *
 * @param file The name of the program, shown in usage and error messages.
 * @param isWitness If true, the node is a witness, whatever the flags say.
 */
export async function runNode(
  file: string,
  isWitness = false,
  args: readonly string[] = deno?.args ?? process.argv.slice(2),
): Promise<void> {
  if (deno !== undefined) await askForNetwork(deno, file);
  const mayReadEnv = deno === undefined || deno.permissions.querySync({ name: "env" }).state === "granted";
  const parsed = parseFlags(
    args,
    (name) => mayReadEnv ? process.env[name] : undefined,
  );
  if (parsed.kind === "help") {
    console.log(parsed.text);
    process.exit(0);
  }
  if (parsed.kind === "wrong") fail(2, parsed.message);
  const { id = isWitness ? "witness" : `node-${crypto.randomUUID().slice(0, 8)}` } = parsed.settings;
  await run({ ...parsed.settings, id, ...isWitness ? { witness: id } : {} });
}

async function run(settings: NodeSettings & { readonly id: string }): Promise<void> {
  // Import the library only now: on Deno, the import needs permissions, which `askForNetwork()` requests
  // first.
  const { createCluster, FlotillaError, serve } = await import("../mod.ts");
  try {
    const { host = "127.0.0.1", port = PORT_DEFAULT, dev = false, noticeMs, readToken, sendToken } = settings;
    const apiToken = settings.apiToken ?? (dev ? undefined : crypto.randomUUID());
    const cluster = createCluster(optionsOf(settings, host, port));
    cluster.on("fatal", ({ message }) => fail(1, message));
    cluster.on("drain", ({ left, moved, batch }) => log.info("clients move", { batch, moved, left }));
    let listener: Listener | undefined = undefined;
    const leave = async (options: DrainOptions): Promise<void> => {
      const { moved, refused, timedOut, ms } = await cluster.shutdown({ noticeMs, ...options });
      await listener?.close();
      const others = [[refused, "found no other node"], [timedOut, "did not arrive in time"]] as const;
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
      hostname: host,
      port,
      clusterPort: settings.clusterPort,
      shutdown: leave,
      trustProxy: settings.trustProxy,
      compress: settings.compress,
      ...apiToken === undefined ? {} : { apiToken },
      apiTokens: { ...readToken && { [readToken]: "read" }, ...sendToken && { [sendToken]: "send" } },
      ...await accessOf(settings),
    });
    await cluster.start();
    console.log(`listening on ${listener.url} as ${cluster.nodeId}`);
    console.log(`the console is at ${listener.url}/console`);
    if (settings.apiToken === undefined && apiToken !== undefined) {
      console.log(`try the API: curl -H 'authorization: Bearer ${apiToken}' ${listener.url}/api/cluster`);
    }
  } catch (thrown) {
    if (!(thrown instanceof FlotillaError)) throw thrown;
    fail(thrown.code === "invalid-option" ? 2 : 1, thrown.message);
  }
}

/**
 * Returns the options of `createCluster`. Settings that were not given stay undefined, so that the library's
 * defaults apply.
 */
function optionsOf(
  settings: NodeSettings & { readonly id: string },
  host: string,
  port: number,
): ClusterOptions {
  return {
    transportType: settings.transport,
    redisConnectionString: settings.redis,
    rabbitMQConnectionString: settings.rabbitmq,
    nodeId: settings.id,
    nodeAddress: addressOf(settings, host),
    nodePort: settings.clusterPort ?? port,
    nodes: settings.nodes,
    channelName: settings.channel,
    clusterName: settings.clusterName,
    secret: settings.secret,
    nodeUrl: settings.nodeUrl,
    publicUrl: settings.publicUrl,
    rebalance: settings.rebalance,
    dev: settings.dev,
    allowInsecure: settings.allowInsecure,
    dataDir: settings.dataDir,
    channels: channelsOf(settings),
    users: settings.inbox === undefined ? undefined : { history: { entries: settings.inbox } },
    logs: { store: settings.logs, clients: settings.clientLogs },
    bootstrapExpect: settings.bootstrapExpect,
    witness: settings.witness,
    electionTimeoutMs: settings.electionTimeoutMs,
    heartbeatMs: settings.heartbeatMs,
    logger: log,
  };
}

/** Only the first pattern that matches a channel applies. So a pattern also gets what the wider ones of the other flag say. */
export function channelsOf({ history = [], presence = [] }: NodeSettings): ClusterOptions["channels"] {
  const covers = (wide: string, pattern: string): boolean => matcherOf(wide)(pattern);
  const patterns = [...new Set([...history.map(({ pattern }) => pattern), ...presence])];
  // A pattern that is covered by more others is narrower, and must come first.
  const depthOf = (pattern: string): number => patterns.filter((each) => covers(each, pattern)).length;
  const narrowFirst = patterns.toSorted((one, other) => depthOf(other) - depthOf(one));
  const histories = history.toSorted((one, other) => depthOf(other.pattern) - depthOf(one.pattern));
  return Object.fromEntries(narrowFirst.map((pattern) => {
    const entries = histories.find((each) => covers(each.pattern, pattern))?.entries;
    return [pattern, {
      presence: presence.some((each) => covers(each, pattern)),
      ...entries && { history: { entries } },
    }];
  }));
}

/** Returns the options that say who may connect, and what they may do. */
async function accessOf(settings: NodeSettings): Promise<RouteOptions> {
  const {
    jwtSecret: secret,
    jwtPublicKey: publicKey,
    jwksUrl,
    jwtIssuer: issuer,
    jwtAudience: audience,
    origins,
  } = settings;
  const pages = origins === undefined ? {} : { origins: origins.includes("*") ? "*" as const : origins };
  if ((secret ?? publicKey ?? jwksUrl ?? issuer ?? audience) === undefined) return pages;
  const { jwt } = await import("../src/jwt/mod.ts");
  return { ...pages, ...jwt({ secret, publicKey, jwksUrl, issuer, audience, logger: log }) };
}

/**
 * Returns the host that peers use to reach this node. Replaces a wildcard address like 0.0.0.0 with a host
 * name.
 */
function addressOf({ publicUrl }: NodeSettings, host: string): string {
  if (host !== "0.0.0.0" && host !== "::") return host.includes(":") ? `[${host}]` : host;
  const named = publicUrl === undefined ? undefined : URL.parse(publicUrl)?.hostname;
  if (named !== undefined) return named;
  if (
    deno !== undefined && deno.permissions.querySync({ name: "sys", kind: "hostname" }).state !== "granted"
  ) {
    fail(
      1,
      `--host ${host} needs --public-url, or the permission --allow-sys=hostname to find out this machine's name`,
    );
  }
  return hostname();
}

/** Logs each event as one line of JSON on standard error. */
function say(level: string): Logger["info"] {
  return (message, fields) =>
    console.error(JSON.stringify({ time: new Date().toISOString(), level, message, ...fields }));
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
  console.error(message);
  process.exit(code);
}
