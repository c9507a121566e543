/**
 * Starts one Redis and one RabbitMQ that the tests share, because RabbitMQ takes ten seconds to start. A test
 * that stops or disturbs a broker starts its own.
 */
import { spawn } from "node:child_process";
import { root, runtimes } from "./install.mjs";

/**
 * Starts `programs` (`redis-server`, `rabbitmq-server`). Resolves with `env`, the environment variables
 * through which tests find the brokers, and `stop`, which ends the brokers.
 */
export async function startSharedBrokers(programs) {
  const child = spawn(runtimes.node.command, ["test/support/shared_brokers.ts", ...programs], {
    cwd: root,
    stdio: ["pipe", "pipe", "inherit"],
  });
  const ended = new Promise((resolve) => child.on("close", resolve));
  const line = await new Promise((resolve, reject) => {
    child.stdout.setEncoding("utf8").once("data", resolve);
    child.on(
      "close",
      (code) => reject(new Error(`cannot start the brokers for the tests: exit code ${code}`)),
    );
  });
  return {
    env: JSON.parse(line),
    async stop() {
      child.stdin.end();
      await ended;
    },
  };
}
