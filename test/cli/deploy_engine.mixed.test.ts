/** Runs the replicas of examples/deploy/*.engine.yaml behind one address. They cannot resolve each other's names. */
import { describe, expect, test } from "bun:test";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { Chat } from "../store/redis/engine/chat.ts";
import { clientOf, WAIT_MS } from "../store/redis/engine/fleet.ts";
import { startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder } from "../support/getting.ts";
import { startRedis, withoutBrokers } from "../support/redis.ts";
import { programOf, ROOT } from "../support/runtimes.ts";
import { until } from "../support/until.ts";
import { ENGINE_DEPLOYMENTS, SECRET } from "./deployments.ts";

const ask = ({ port }, path, init) =>
  fetch(`http://127.0.0.1:${port}${path}`, { ...init, headers: { authorization: `Bearer ${SECRET}` } });
const passes = (pod, path) => ask(pod, path, { method: "HEAD" }).then(({ ok }) => ok, () => false);

describe.skipIf(withoutBrokers)("with the engine", () => {
  test.each(Object.keys(ENGINE_DEPLOYMENTS))(
    "a rolling deploy and a silent Redis lose nothing with %s",
    async (file) => {
      const { count, args, env, config, redisArgs, startsFirst, readiness = "/healthz" } = ENGINE_DEPLOYMENTS
        [file]();
      await using held = new AsyncDisposableStack();
      const { path } = held.use(emptyFolder()), pods = [];
      const redis = held.use(await startRedis(undefined, ["--dir", path, ...redisArgs]));
      let turn = 0;
      const balancer = createServer(async (near) => {
        near.on("error", () => {});
        const ready = (await Promise.all(pods.map(async (pod) => await passes(pod, readiness) ? pod : [])))
          .flat();
        if (ready.length === 0) near.destroy();
        else pipeline(near, connect(ready[turn++ % ready.length].port, "127.0.0.1"), near, () => {});
      }).listen(0, "127.0.0.1");
      held.defer(() => void balancer.close());
      await once(balancer, "listening");
      const origin = `ws://127.0.0.1:${balancer.address().port}`;
      expect(env).toMatchObject({ FLOTILLA_CONFIG: config, FLOTILLA_PUBLIC_URL: expect.any(String) });
      const start = async () => {
        const port = await freePort(), name = `pod-${port}`;
        const child = startChild(programOf("node"), [
          "--import",
          `${ROOT}/test/cli/machine.ts`,
          `${ROOT}/cli/main.ts`,
          ...args,
        ], {
          env: {
            ...env,
            FLOTILLA_ENGINE: env.FLOTILLA_ENGINE.replace("redis:6379", new URL(redis.url).host),
            FLOTILLA_CONFIG: `${ROOT}/examples/deploy/flotilla.jsonc`,
            FLOTILLA_DATA_DIR: `${path}/${name}`,
            FLOTILLA_PUBLIC_URL: origin,
            PORT: `${port}`,
            MACHINE: name,
            HOSTS: JSON.stringify({ [name]: ["127.0.0.1"] }),
          },
        });
        pods.push({ port, child: held.use(child) });
        await until("a ready replica", () => passes({ port }, "/readyz"), WAIT_MS);
      };
      const stop = async () => {
        pods[0].child.signal("SIGTERM");
        const { code, output } = await pods[0].child.ended(WAIT_MS);
        pods.shift();
        expect([code, output]).toEqual([0, expect.stringMatching(/left after .* clients moved\n/)]);
        expect(output).not.toMatch(/"level":"(warn|error)"/);
      };

      await Promise.all(Array.from({ length: count }, start));
      const chat = new Chat(async (path) => (await ask(pods[0], path)).json());
      for (const name of ["ann", "bob", "cat"]) await chat.join(held.use(await clientOf(name, [origin])));
      await chat.during(async () => {
        for (
          let left = count;
          left > 0;
          left--
        ) await (startsFirst ? start().then(stop) : stop().then(start));
      });

      const before = turn;
      await chat.during(async () => {
        redis.server.pause();
        for (const pod of pods) {
          await until(
            "a warning",
            async () => (await (await ask(pod, "/healthz")).text()).includes("state in Redis"),
            WAIT_MS,
          );
          expect([await passes(pod, "/healthz"), await passes(pod, "/readyz")]).toEqual([true, true]);
        }
        redis.server.resume();
      }, { mayFail: true });
      expect({ reconnects: turn - before }).toEqual({ reconnects: 0 });
    },
    2 * WAIT_MS,
  );
});
