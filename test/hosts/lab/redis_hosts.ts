/** Three hosts with a sentinel each. The first two also have Redis: the master, and its replica. */
import { mkdirSync, writeFileSync } from "node:fs";
import { readLines } from "./control.ts";

const PORT = 6379, SENTINEL_PORT = 26379, DOWN_AFTER_MS = 3_000;

export class RedisHosts {
  constructor(hosts, folder, onEvent) {
    Object.assign(this, { hosts, folder, onEvent });
    this.url = `redis+sentinel://${hosts.map(({ address }) => `${address}:${SENTINEL_PORT}`).join(",")}/main`;
    const master = `${hosts[0].address} ${PORT}`;
    // Redis keeps its role in these files, so a host returns from a power loss as it was.
    for (const [at, { name, address }] of hosts.entries()) {
      const write = (file, lines) => {
        const common = [`bind ${address}`, "protected-mode no", `dir ${folder}/${name}`];
        writeFileSync(`${folder}/${name}/${file}`, [...common, ...lines].join("\n"));
      };
      mkdirSync(`${folder}/${name}`);
      write("redis.conf", [
        "appendonly yes",
        "repl-diskless-sync-delay 0",
        at > 0 ? `replicaof ${master}` : "",
      ]);
      write("sentinel.conf", [
        `sentinel monitor main ${master} 2`,
        `sentinel down-after-milliseconds main ${DOWN_AFTER_MS}`,
        "sentinel failover-timeout main 10000",
      ]);
    }
  }

  start(host) {
    const run = (file, ...flags) =>
      readLines(host.start("redis-server", [`${this.folder}/${host.name}/${file}`, ...flags]), (text) => {
        const event = { at: Date.now(), host: host.name, text };
        if (text.includes("MASTER MODE enabled")) this.onEvent({ ...event, type: "promoted" });
        else if (/ [#*] [+-]\w/.test(text)) this.onEvent({ ...event, type: "log" });
      });
    if (host !== this.hosts[2]) run("redis.conf");
    run("sentinel.conf", "--sentinel");
  }

  /** Returns the hosts of the master and the replica, if both work, and all sentinels know them and each other. */
  roles() {
    const [first, second] = this.hosts;
    const isMaster = (host) => this.#ask(host, PORT, "INFO", "replication").includes("state=online");
    const [master, replica] = isMaster(first) ? [first, second] : isMaster(second) ? [second, first] : [];
    const knowsAll = (host) =>
      this.#ask(host, SENTINEL_PORT, "INFO", "sentinel")
        .includes(`status=ok,address=${master.address}:${PORT},slaves=1,sentinels=3`) &&
      /\nflags\nslave\n.*\nmaster-link-status\nok\n/s
        .test(this.#ask(host, SENTINEL_PORT, "SENTINEL", "REPLICAS", "main"));
    return master && this.hosts.every(knowsAll) ? { master, replica } : undefined;
  }

  #ask(host, port, ...command) {
    try {
      return host.run("redis-cli", ["-h", host.address, "-p", port, ...command]);
    } catch {
      // It is still starting.
      return "";
    }
  }
}
