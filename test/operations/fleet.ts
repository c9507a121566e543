/** Processes of `flotilla serve` on all runtimes, with folders and without ids, and SDK clients that chat through them. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SignJWT } from "jose";
import { connect, silentLogger } from "../../mod.ts";
import { runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

export const SECRET = "0123456789abcdef0123456789abcdef";
const ENV = { FLOTILLA_SECRET: SECRET, FLOTILLA_JWT_SECRET: SECRET, FLOTILLA_API_TOKEN: SECRET };
const MAIN = `${ROOT}/cli/main.ts`;
export const WAIT_MS = 60_000;

export class Fleet {
  running = [];
  root = mkdtempSync(join(tmpdir(), "flotilla-fleet-"));
  /** Options of the nodes that start from now on. */
  options;
  #ports = [];
  #machines = 0;
  #stack = new AsyncDisposableStack();

  static async open(options) {
    const fleet = Object.assign(new Fleet(), { options });
    while (fleet.#ports.length < 6) fleet.#ports.push(await freePort());
    return fleet;
  }

  machines(count) {
    return Array.from({ length: count }, () => ({
      folder: join(this.root, String(++this.#machines)),
      runtime: RUNTIMES[this.#machines % RUNTIMES.length],
    }));
  }

  async start(...machines) {
    const config = join(this.root, "flotilla.json"),
      nodes = this.#ports.map((port) => `ws://127.0.0.1:${port}`);
    writeFileSync(config, JSON.stringify({ cluster: { nodes, bootstrapExpect: 1, ...this.options } }));
    await Promise.all(machines.map(async (machine) => {
      machine.port = this.#ports.find((port) => this.running.every((other) => other.port !== port));
      const flags = ["serve", "--config", config, "--port", `${machine.port}`, "--data-dir", machine.folder];
      machine.child = this.#stack.use(startChild(...commandFor(machine.runtime, MAIN, flags), { env: ENV }));
      this.running = [...this.running, machine];
      await machine.child.waitFor(/listening on/, WAIT_MS);
      await until(
        "a node to be ready",
        async () => (await this.http(machine, "/readyz")).status === "ready",
        WAIT_MS,
      );
    }));
  }

  async stop(machines, signal = "SIGTERM") {
    for (const { child } of machines) child.signal(signal);
    await Promise.all(machines.map(({ child }) => child.ended(WAIT_MS)));
    this.running = this.running.filter((machine) => !machines.includes(machine));
  }

  async http({ port }, path, body) {
    const headers = { authorization: `Bearer ${SECRET}` }, method = body === undefined ? "GET" : "POST";
    return await (await fetch(`http://127.0.0.1:${port}${path}`, { method, headers, body })).json();
  }

  async history(machine, room) {
    return (await this.http(machine, `/api/channels/${room}/history?last=10000`)).messages?.map(({ text }) =>
      text
    );
  }

  async command(...words) {
    const env = { ...ENV, FLOTILLA_URL: `http://127.0.0.1:${this.running[0].port}` };
    const { code, output } = await runChild(...commandFor("bun", MAIN, words), { env, timeoutMs: WAIT_MS });
    if (code !== 0) throw new Error(`flotilla ${words.join(" ")}: ${output}`);
  }

  async client(sub) {
    const token = await new SignJWT({ sub, channels: { "room:*": ["subscribe", "publish"] } })
      .setProtectedHeader({ alg: "HS256" }).sign(new TextEncoder().encode(SECRET));
    const urls = this.#ports.map((port) => `ws://127.0.0.1:${port}/ws?token=${token}`);
    return this.#stack.use(await connect(urls, { logger: silentLogger, reconnectDelayMsMax: 500 }));
  }

  async [Symbol.asyncDispose]() {
    await this.#stack.disposeAsync();
    rmSync(this.root, { recursive: true });
  }
}
