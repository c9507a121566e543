/**
 * Starts RabbitMQ servers for tests and benchmarks: on loopback, on free ports, with their data in temporary
 * folders.
 */
import { execFile, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { freePort } from "./free_port.ts";
import { namedBroker, type SomeBroker } from "./redis.ts";
import { ServerProcess } from "./server_process.ts";

/** RabbitMQ takes about ten seconds to start on an idle machine, and has taken 90 on one that was far overloaded. */
const START_MS_MAX = 240_000;
/** Debian's server script. The script on the PATH is not usable here: it switches to another system user. */
const SERVER = "/usr/lib/rabbitmq/bin/rabbitmq-server";
/**
 * A program that calls functions in a running Erlang VM. Used instead of `rabbitmqctl`, which takes two
 * seconds of CPU time per call.
 */
const CALL = "/usr/bin/erl_call";

/** A RabbitMQ server that belongs to a single test. The test may stop the server or inject faults. */
export interface RabbitMq extends AsyncDisposable {
  readonly url: string;
  readonly server: ServerProcess;
  /**
   * Evaluates an Erlang expression in the server. Resolves with its output and result, and rejects when it
   * fails.
   */
  evaluate(erlang: string): Promise<string>;
}

/** Starts a server on `port`, by default a free port. Rejects if RabbitMQ is not installed. */
export async function startRabbitMq(port?: number): Promise<RabbitMq> {
  const usedPort = port ?? await freePort();
  const folder = mkdtempSync(join(tmpdir(), "rabbitmq-"));
  const env = await environmentFor(folder, usedPort);
  const server = await ServerProcess.start({
    program: SERVER,
    args: [],
    env,
    readyText: "Server startup complete",
    startMsMax: START_MS_MAX,
  });
  return {
    url: `amqp://127.0.0.1:${usedPort}`,
    server,
    evaluate: (erlang) => evaluate(erlang, env),
    async [Symbol.asyncDispose]() {
      await server[Symbol.asyncDispose]();
      // Erlang starts the port mapper epmd automatically, but does not stop it.
      spawnSync("epmd", ["-port", env["ERL_EPMD_PORT"] ?? "", "-kill"], { env, stdio: "ignore" });
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

/**
 * Runs the call asynchronously: a synchronous one would block this process, and with it the nodes under test.
 */
function evaluate(erlang: string, env: Record<string, string>): Promise<string> {
  const words = ["-address", `localhost:${env["RABBITMQ_DIST_PORT"]}`, "-r", "-fetch_stdout", "-e"];
  return new Promise((resolve, reject) => {
    const call = execFile(CALL, words, { env }, (error, output, errors) => {
      // `erl_call` exits with 0 even if the expression fails, so check its output too.
      if (error === null && /\{ok, .*\}$/s.test(output.trim())) resolve(output);
      else reject(new Error(`RabbitMQ could not evaluate ${erlang}: ${output}${errors}`));
    });
    call.stdin?.end(`${erlang}.\n`);
  });
}

/** Returns the server at RABBITMQ_URL (`amqp://` or `amqps://`) if that is set, and otherwise starts one. */
export async function someRabbitMq(): Promise<SomeBroker> {
  return namedBroker("RABBITMQ_URL") ?? await startRabbitMq();
}

/** Returns settings that keep all files of the server in `folder` and make it listen on loopback only. */
async function environmentFor(folder: string, port: number): Promise<Record<string, string>> {
  const [distribution, epmd] = [await freePort(), await freePort()];
  const config = join(folder, "rabbitmq.conf"), plugins = join(folder, "plugins");
  mkdirSync(join(folder, "data"));
  writeFileSync(config, "loopback_users = none\ndisk_free_limit.absolute = 1MB\n");
  writeFileSync(plugins, "[].");
  return {
    PATH: process.env["PATH"] ?? "",
    HOME: folder,
    LANG: "C.UTF-8",
    RABBITMQ_NODENAME: `flotilla${port}@localhost`,
    RABBITMQ_NODE_IP_ADDRESS: "127.0.0.1",
    RABBITMQ_NODE_PORT: `${port}`,
    RABBITMQ_DIST_PORT: `${distribution}`,
    RABBITMQ_MNESIA_BASE: join(folder, "data"),
    RABBITMQ_LOG_BASE: folder,
    RABBITMQ_LOGS: "-",
    RABBITMQ_PID_FILE: join(folder, "pid"),
    RABBITMQ_ENABLED_PLUGINS_FILE: plugins,
    RABBITMQ_CONFIG_FILE: config,
    RABBITMQ_CONF_ENV_FILE: "/dev/null",
    // Schedulers that spin while they wait for each other hardly get on when the machine is busy.
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: "-kernel inet_dist_use_interface {127,0,0,1} -noinput " +
      "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none",
    // Makes the start script `exec` the Erlang VM, so that signals reach the VM.
    RUNNING_UNDER_SYSTEMD: "1",
    ERL_EPMD_ADDRESS: "127.0.0.1",
    ERL_EPMD_PORT: `${epmd}`,
  };
}
