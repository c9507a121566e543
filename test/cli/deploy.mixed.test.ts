/** Runs `flotilla serve` with the settings in examples/deploy. Only the port and the mounted paths are replaced. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { createServer } from "node:net";
import { type Child, runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder } from "../support/getting.ts";
import { programOf, ROOT } from "../support/runtimes.ts";
import { until } from "../support/until.ts";
import { DEPLOYMENTS, lineOf, SECRET } from "./deployments.ts";

const PATIENCE_MS = 50_000;
const addressOf = (at: number): string => `127.0.0.${at + 1}`;

test.each(Object.keys(DEPLOYMENTS))(
  "nodes keep their history through a stop, a failed start and a restart with %s",
  async (file) => {
    const machines = DEPLOYMENTS[file](), port = await freePort(), hosts: Record<string, string[]> = {};
    machines.forEach(({ names }, at) => names.forEach((name) => (hosts[name] ??= []).push(addressOf(at))));
    await using disks = emptyFolder();
    await using started = new AsyncDisposableStack();
    const start = (at: number): Child => {
      const { names: [name], args, env, volume, config } = machines[at];
      const mounts = { [volume]: `${disks.path}/${at}`, [config]: `${ROOT}/examples/deploy/flotilla.jsonc` };
      expect([env.FLOTILLA_DATA_DIR, env.FLOTILLA_CONFIG]).toEqual([volume, config]);
      const here = Object.entries(env).map((
        [name, value],
      ) => [name, mounts[value] ?? value.replaceAll(":8080", `:${port}`)]);
      return started.use(
        startChild(programOf("node"), [
          "--import",
          `${ROOT}/test/cli/machine.ts`,
          `${ROOT}/cli/main.ts`,
          ...args,
        ], {
          env: { ...Object.fromEntries(here), PORT: `${port}`, MACHINE: name, HOSTS: JSON.stringify(hosts) },
        }),
      );
    };
    const ask = (at: number, path: string, body?: string) =>
      fetch(`http://${addressOf(at)}:${port}${path}`, {
        ...body && { method: "POST", body },
        headers: { authorization: `Bearer ${SECRET}`, "content-type": "text/plain" },
      }).then((response) => response.json(), () => ({}));
    const expectWhole = async (texts: string[]): Promise<void> => {
      for (const at of machines.keys()) {
        await until(`node ${at} is ready and sees all`, async () => {
          const { nodes = [], leaderId } = await ask(at, "/api/cluster");
          return nodes.filter(({ status }) => status === "up").length === machines.length &&
            leaderId !== null &&
            (await ask(at, "/readyz")).status === "ready";
        }, PATIENCE_MS);
        expect(await ask(at, "/api/channels/room:1/history")).toMatchObject({
          messages: texts.map((text) => ({ text })),
        });
      }
    };
    const stop = async (child: Child): Promise<void> => {
      child.signal("SIGTERM");
      expect(await child.ended(PATIENCE_MS)).toMatchObject({
        code: 0,
        output: expect.stringContaining("left after"),
      });
      expect(child.output).not.toMatch(/unknown variable|anybody can|placeholder|quotes/);
    };

    const nodes = machines.map((_, at) => start(at)), last = nodes.length - 1;
    await expectWhole([]);
    expect(await ask(0, "/api/channels/room:1", "kept")).toHaveProperty("offset");
    const { nodeId } = await ask(last, "/api/cluster");
    await stop(nodes[last]);

    const occupant = createServer((socket) => socket.destroy()).listen(port, addressOf(last));
    await once(occupant, "listening");
    const failed = await start(last).ended(PATIENCE_MS).finally(() => occupant.close());
    expect(failed.output).toContain("the port is in use");
    expect(["0", ...lineOf("flotilla.service", "RestartPreventExitStatus=").split(" ")]).not.toContain(
      `${failed.code}`,
    );

    nodes[last] = start(last);
    await expectWhole(["kept"]);
    expect(await ask(last, "/api/cluster")).toMatchObject({ nodeId });
    const probe = await runChild("sh", ["-c", lineOf("Dockerfile", "HEALTHCHECK CMD ")], {
      env: { PORT: `${port}` },
    });
    expect(probe.code).toBe(0);
    await Promise.all(nodes.map(stop));
  },
  3 * PATIENCE_MS,
);
