/** Deploys the application as docs/deploying.md says: three nodes, their store and a balancer, and a host of users. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import process from "node:process";
import { emptyFolder } from "../../support/getting.ts";
import { programOf, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { readLines, startProgram } from "./control.ts";
import { Network } from "./network.ts";
import { RedisHosts } from "./redis_hosts.ts";

export const SETUPS = {
  direct: { hasRedis: true, hasLinks: true },
  engine: { hasRedis: true, hasLinks: false },
  disks: { hasRedis: false, hasLinks: true },
};
const PORT = 8080;

export function trace(host, text, at = Date.now()) {
  if (process.env.HOSTS_TRACE) console.log(new Date(at).toISOString().slice(11), host, text);
}

export class Site {
  /** What the programs have told, apart from their logs. */
  events = [];

  static async open(setup, held) {
    // Deno downloads its packages when it first needs them, and a host has no way out.
    execFileSync(programOf("deno"), ["cache", "--quiet", "--no-check", "test/hosts/lab/node.ts"], {
      cwd: ROOT,
    });
    const site = Object.assign(new Site(), setup), folder = site.folder = held.use(emptyFolder());
    const stores = setup.hasRedis ? ["redis1", "redis2", "redis3"] : [];
    // The host of each node has the name of its runtime.
    site.network = await Network.open(["users", "balancer", ...RUNTIMES, ...stores], folder.path, held);
    [site.users, site.balancer, ...site.servers] = site.network.hosts;
    site.nodes = site.servers.slice(0, RUNTIMES.length);
    site.stores = site.servers.slice(RUNTIMES.length);
    site.url = `ws://${site.balancer.address}`;
    if (setup.hasRedis) site.redis = new RedisHosts(site.stores, folder.path, site.#onEvent);
    for (const host of [...site.stores, ...site.nodes]) site.#start(host);
    site.#startBalancer();
    const settings = { url: `${site.url}/ws`, nodes: RUNTIMES };
    site.users.ask = startProgram(site.users, "node", "users.ts", settings, site.#onEvent);
    return site;
  }

  /** Resolves with the health of each node that has power. */
  health() {
    return Promise.all(this.nodes.filter(({ pid }) => pid !== undefined).map((node) => node.ask("health")));
  }

  /** Ends all faults. */
  async repair() {
    this.network.heal();
    for (const host of this.servers.filter(({ pid }) => pid === undefined)) {
      await this.network.powerOn(host);
      this.#start(host);
    }
  }

  #start(host) {
    if (this.stores.includes(host)) return this.redis.start(host);
    const { name, address } = host, nodes = this.nodes.map((node) => `ws://${node.address}:${PORT}`);
    const options = {
      publicUrl: this.url,
      ...this.hasRedis ? { engine: this.redis.url } : { dataDir: `${this.folder.path}/${name}` },
      ...this.hasLinks && { nodes, nodeAddress: address },
    };
    host.ask = startProgram(host, name, "node.ts", { name, address, port: PORT, options }, this.#onEvent);
  }

  /** HAProxy gets the guide's settings, with the addresses of the lab. */
  #startBalancer() {
    const [, guide] = /```haproxy\n(.*?)```/s.exec(readFileSync(`${ROOT}/docs/deploying.md`, "utf8"));
    const servers = this.nodes.map(({ name, address }) => `  server ${name} ${address}:${PORT}\n`);
    const settings = `global\n  maxconn 200\n${guide.replace(/(^ +server .*\n)+/m, servers.join(""))}`;
    const child = this.balancer.start("haproxy", ["-db", "-f", this.folder.write("haproxy.cfg", settings)]);
    readLines(child, (text) => trace("balancer", text));
  }

  #onEvent = (event) => {
    if (event.text !== undefined) trace(event.host, event.text, event.at);
    if (event.type !== "log") this.events.push(event);
  };
}
