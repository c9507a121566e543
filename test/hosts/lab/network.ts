/**
 * Several hosts on one Linux machine. Each is a network namespace, and so is the switch between them. None has a route
 * to anything else. The namespaces have no names, so they end with this process, even if it is killed.
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import process from "node:process";
import { until } from "../../support/until.ts";

/** The Debian package of each program that the lab runs. */
const PACKAGES = {
  setpriv: "util-linux",
  unshare: "util-linux",
  nsenter: "util-linux",
  ip: "iproute2",
  nft: "nftables",
  vde_switch: "vde-switch",
  wirefilter: "vde-wirefilter",
  haproxy: "haproxy",
  "redis-server": "redis-server",
  "redis-cli": "redis-tools",
};
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/_proxy$/i.test(name))),
  PATH: `${process.env.PATH}:/usr/sbin:/sbin`,
};

/** Throws an error that says what this machine lacks, if anything. */
export function checkNeeds() {
  const isThere = (program) => env.PATH.split(":").some((folder) => existsSync(`${folder}/${program}`));
  const absent = new Set(
    Object.keys(PACKAGES).filter((each) => !isThere(each)).map((each) => PACKAGES[each]),
  );
  const needs = [
    process.platform !== "linux" && "Linux",
    process.getuid?.() !== 0 && "root, to make network namespaces",
    absent.size > 0 && `more programs: apt-get install ${[...absent].join(" ")}`,
  ].filter(Boolean);
  if (needs.length > 0) throw new Error(`the lab needs ${needs.join("; and ")}`);
}

/** A namespace, and the processes in it. */
class Space {
  #children = new Set();
  /** The process that keeps the namespace. Undefined while there is none. */
  pid;

  async create() {
    const keeper = this.#spawn(["unshare", "--net", "sh", "-c", "echo made && exec cat"]);
    const [said] = await Promise.race([once(keeper.stdout, "data"), once(keeper.stderr, "data")]);
    if (`${said}` !== "made\n") {
      throw new Error(`the lab needs the right to make network namespaces: ${said}`);
    }
    this.pid = keeper.pid;
    this.ip("link set lo up");
  }

  destroy() {
    for (const child of this.#children) this.kill(child);
    this.pid = undefined;
  }

  start(command, args) {
    return this.#spawn(["nsenter", ...this.#inside(command, args)]);
  }

  kill(child) {
    if (this.#children.delete(child)) process.kill(-child.pid, "SIGKILL");
  }

  /** Runs a short command, and returns its output. */
  run(command, args, input) {
    return execFileSync("nsenter", this.#inside(command, args), {
      input,
      env,
      encoding: "utf8",
      stdio: "pipe",
    });
  }

  ip(...lines) {
    this.run("ip", ["-batch", "-"], `${lines.join("\n")}\n`);
  }

  #inside(command, args) {
    return [`--net=/proc/${this.pid}/ns/net`, command, ...args.map(String)];
  }

  #spawn(words) {
    const child = spawn("setpriv", ["--pdeathsig", "KILL", ...words], { env, detached: true });
    child.stdin.on("error", () => {});
    this.#children.add(child.on("exit", () => this.#children.delete(child)));
    return child;
  }
}

class Host extends Space {
  constructor(name, number) {
    super();
    this.name = name;
    this.address = `10.77.0.${number}`;
    this.mac = `02:00:00:00:00:${number}`;
    /** The switch's end of the host's cable. */
    this.port = `port${number}`;
  }
}

export class Network {
  hosts = [];
  #switch = new Space();
  /** Each of these ends a fault. */
  #repairs = [];

  /** `folder` takes the sockets of the delay lines. */
  static async open(names, folder, held) {
    const network = held.use(Object.assign(new Network(), { folder }));
    await network.#switch.create();
    network.#switch.ip("link add net type bridge", "link set net up");
    network.#nft(
      "add table bridge lab; add chain bridge lab faults { type filter hook forward priority 0; }",
    );
    network.hosts = names.map((name, at) => new Host(name, 10 + at));
    for (const host of network.hosts) await network.powerOn(host);
    return network;
  }

  /** A host that returns knows none of its former connections. */
  async powerOn(host) {
    await host.create();
    const { port, pid, mac, address } = host;
    this.#switch.ip(
      `link add ${port} type veth peer name eth0 netns ${pid}`,
      `link set ${port} master net up`,
    );
    host.ip(
      // Otherwise one "packet" has up to 64 KiB, and a loss would take them all.
      `link set eth0 address ${mac} gso_max_segs 1 up`,
      `address add ${address}/24 dev eth0`,
      // As in a cloud, packets for a dead host vanish, and no failed ARP tells the sender.
      ...this.hosts.map((other) => `neigh replace ${other.address} lladdr ${other.mac} dev eth0`),
    );
  }

  /** The cable goes first, so that nobody gets a FIN or a reset. */
  powerOff(host) {
    this.#switch.ip(`link delete ${host.port}`);
    host.destroy();
  }

  /** Silently drops a share of the packets in one direction. */
  drop(senders, receivers, percent = 100) {
    const [from, to] = [senders, receivers].map((hosts) => hosts.map(({ mac }) => mac).join(", "));
    const share = percent < 100 ? `numgen random mod 100 < ${percent}` : "";
    this.#nft(`add rule bridge lab faults ether saddr { ${from} } ether daddr { ${to} } ${share} drop`);
  }

  cut(some, others) {
    this.drop(some, others);
    this.drop(others, some);
  }

  /** Leads a host's cable through a program that delays each direction by `ms`. Not every kernel has netem. */
  async delay({ port }, ms) {
    const own = this.#switch, hub = `${this.folder}/${port}`;
    const [bridge, near, far] = ["x", "a", "b"].map((suffix) => port + suffix);
    own.ip(`link add ${bridge} type bridge`, `tuntap add ${near} mode tap`, `tuntap add ${far} mode tap`);
    own.ip(`link set ${bridge} up`, `link set ${near} master ${bridge} up`, `link set ${far} master net up`);
    const programs = [own.start("vde_switch", ["--hub", "--tap", near, "--sock", hub])];
    await until("the hub", () => existsSync(`${hub}/ctl`));
    programs.push(own.start("wirefilter", ["-v", `${hub}:tap://${far}`, "-d", ms]));
    await until(
      "the delay line",
      () => own.run("bridge", ["link", "show", "dev", far]).includes("forwarding"),
    );
    own.ip(`link set ${port} master ${bridge}`);
    this.#repairs.push(() => {
      own.ip(`link set ${port} master net`, ...[bridge, near, far].map((device) => `link delete ${device}`));
      for (const program of programs) own.kill(program);
    });
  }

  /** Ends all drops and delays. */
  heal() {
    this.#nft("flush chain bridge lab faults");
    for (const repair of this.#repairs.splice(0)) repair();
  }

  [Symbol.dispose]() {
    for (const space of [...this.hosts, this.#switch]) space.destroy();
  }

  #nft(rules) {
    this.#switch.run("nft", [rules]);
  }
}
