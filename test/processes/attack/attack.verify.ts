/**
 * Attacks real nodes that have little memory and few file descriptors. The environment variable
 * ATTACK_SECONDS sets the duration of the test that combines all kinds of attacks.
 */
import { readFileSync } from "node:fs";
import process from "node:process";
import { describe, expect, test } from "bun:test";
import { sleep, systemClock } from "../../../src/lib/clock.ts";
import { type Child, startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { report } from "../../support/measure.ts";
import { commandFor, ROOT, type Runtime, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";
import type { AttackedJob } from "./attacked_node.ts";
import type { AttackerJob } from "./attacker.ts";
import { HonestClients } from "./honest_clients.ts";

const SECONDS = Number(process.env["ATTACK_SECONDS"] ?? 60);
/** The number of hostile connections per second: 20,000 in ten minutes. */
const HOSTILE_PER_SECOND = 20_000 / 600;
const HOLD_MS = 20_000;
const QUIET_MS = 15_000;
const HONEST_PER_NODE = 200;
const MEMORY_BYTES = 512 * 1_048_576;
const DESCRIPTORS = 1_024;
/** How many characters a node may log in a second. */
const LOG_CHARS_PER_SECOND_MAX = 1_000;
/** The length of a clock tick, the unit of CPU time in /proc/PID/stat. */
const MS_PER_TICK = 10;
const TOKEN = crypto.randomUUID();
const PATIENCE_MS = 60_000;

class AttackedNode {
  readonly port: number;
  readonly child: Child;
  mostBytes = 0;

  private constructor(port: number, child: Child) {
    this.port = port;
    this.child = child;
  }

  static async start(runtime: Runtime, nodeId: string, ports: readonly number[]): Promise<AttackedNode> {
    const port = await freePort();
    const nodes = ports.map((each) => `ws://127.0.0.1:${each}`);
    const job: AttackedJob = { nodeId, port, nodes, memoryBytes: MEMORY_BYTES, token: TOKEN };
    const [command, args] = commandFor(runtime, `${ROOT}/test/processes/attack/attacked_node.ts`);
    const limited = ["-c", `ulimit -n ${DESCRIPTORS} && exec "$0" "$@"`, command, ...args];
    const child = startChild("sh", limited, { env: { FLOTILLA_ATTACKED: JSON.stringify(job) } });
    await child.waitFor(/^ready$/m);
    return new AttackedNode(port, child);
  }

  /** Records the node's memory use. Throws if the node's process has exited. */
  look(): void {
    const status = readFileSync(`/proc/${this.child.pid}/status`, "utf8");
    const [, kibibytes] = /VmRSS:\s+(\d+) kB/.exec(status) ?? [];
    if (kibibytes === undefined) throw new Error(`a node has ended:\n${this.child.output}`);
    this.mostBytes = Math.max(this.mostBytes, Number(kibibytes) * 1_024);
  }

  /** Returns the processor time that the node has used so far, in milliseconds. */
  get usedMs(): number {
    const fields = readFileSync(`/proc/${this.child.pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
    return (Number(fields[11]) + Number(fields[12])) * MS_PER_TICK;
  }
}

function startAttacker(job: Omit<AttackerJob, "token">): Child {
  const [command, args] = commandFor("node", `${ROOT}/test/processes/attack/attacker.ts`);
  return startChild(command, args, { env: { FLOTILLA_ATTACKER: JSON.stringify({ ...job, token: TOKEN }) } });
}

describe("nodes with 512 MB of memory and 1,024 file descriptors", () => {
  test(
    "nodes with little memory survive hostile connections of all kinds, and no message between honest clients is lost",
    async () => {
      const nodes: AttackedNode[] = [];
      try {
        for (const runtime of RUNTIMES) {
          nodes.push(await AttackedNode.start(runtime, runtime, nodes.map(({ port }) => port)));
        }
        const ports = nodes.map(({ port }) => port);
        for (const { child } of nodes) {
          await until(
            "it has found both others",
            () => child.output.split(/^up /m).length === 3,
            PATIENCE_MS,
          );
        }
        using honest = await HonestClients.connect(ports, HONEST_PER_NODE, TOKEN);
        honest.start();
        const atStart = nodes.map(({ usedMs }) => usedMs);
        await sleep(systemClock, QUIET_MS);
        const quiet = honest.latency();
        const atAttack = nodes.map(({ usedMs }) => usedMs);
        const attacker = startAttacker({
          ports,
          connections: Math.round(SECONDS * HOSTILE_PER_SECOND),
          perSecond: HOSTILE_PER_SECOND,
          holdMs: HOLD_MS,
        });
        const end = performance.now() + SECONDS * 1_000;
        while (performance.now() < end) {
          for (const node of nodes) node.look();
          await sleep(systemClock, 500);
        }
        const attacked = honest.latency();
        const atEnd = nodes.map(({ usedMs }) => usedMs);
        const { output } = await attacker.ended(HOLD_MS + PATIENCE_MS);
        await honest.finish(PATIENCE_MS);
        for (const node of nodes) node.look();
        const percent = (from: number[], to: number[], ms: number): string =>
          to.map((usedMs, index) => Math.round((usedMs - (from[index] ?? 0)) / ms * 100)).join(" ");
        report("under attack", {
          seconds: SECONDS,
          attacker: output.trim(),
          quietP50Ms: quiet.p50Ms,
          quietP99Ms: quiet.p99Ms,
          attackedP50Ms: attacked.p50Ms,
          attackedP99Ms: attacked.p99Ms,
          messages: quiet.messages + attacked.messages,
          runtimes: RUNTIMES.join(" "),
          mostMB: nodes.map(({ mostBytes }) => Math.round(mostBytes / 1_048_576)).join(" "),
          quietProcessorPercent: percent(atStart, atAttack, QUIET_MS),
          attackedProcessorPercent: percent(atAttack, atEnd, SECONDS * 1_000),
        });
        const told = nodes.flatMap(({ child }) => child.output.match(/^(down|not delivered) .*/gm) ?? []);
        expect([...honest.problems, ...told]).toEqual([]);
        for (const { mostBytes, child } of nodes) {
          expect(mostBytes).toBeLessThan(MEMORY_BYTES);
          expect(child.output.length).toBeLessThan(LOG_CHARS_PER_SECOND_MAX * SECONDS);
        }
      } finally {
        for (const { child } of nodes) await child.kill();
      }
    },
    SECONDS * 1_000 + 5 * PATIENCE_MS,
  );

  test.each(RUNTIMES)(
    "a node on %s accepts a new peer during a flood of 1,360 hostile connections per second",
    async (runtime) => {
      const flooded = await AttackedNode.start(runtime, "flooded", []);
      const perSecond = 1_360;
      const attacker = startAttacker({
        ports: [flooded.port],
        connections: 20 * perSecond,
        perSecond,
        holdMs: 1_000,
        kinds: ["pretends to be a node"],
      });
      let joining: AttackedNode | undefined;
      try {
        // The attack has begun when the node logs that it refuses the attackers.
        await flooded.child.waitFor(/refused another node/);
        await sleep(systemClock, 2_000);
        joining = await AttackedNode.start("bun", "joining", [flooded.port]);
        const from = performance.now();
        await joining.child.waitFor(/^up flooded$/m, 10_000);
        report("joins under a flood", { flooded: runtime, tookMs: Math.round(performance.now() - from) });
      } finally {
        await attacker.kill();
        await joining?.child.kill();
        await flooded.child.kill();
      }
    },
    PATIENCE_MS,
  );
});
