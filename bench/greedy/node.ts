/** The node under test, which `trial.ts` starts as a worker process. */
import { createCluster, serve } from "../../mod.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";
import { ROOM } from "./contract.ts";

const HOST = "127.0.0.1";

const cluster = createCluster({ nodeId: "greedy", dev: true, channels: { "*": { presence: true } } });
const listener = await serve(cluster, {
  port: 0,
  hostname: HOST,
  // The crowd connects from one address. All other limits have their defaults.
  limits: { connectionsPerAddress: false, newConnectionsPerSecond: false },
  authenticate({ url }) {
    const query = new URL(url).searchParams;
    const id = query.get("id") ?? "";
    const lifetimeMs = query.get("lifetimeMs");
    return {
      connectionId: id,
      userId: id,
      channels: query.has("member") ? { [ROOM]: { info: { name: `Member ${id}` } } } : {},
      ...(lifetimeMs === null ? {} : { expiresAt: Date.now() + Number(lifetimeMs) }),
    };
  },
  // The expiry is part of `info`, so that each renewal changes the member in all of the client's channels.
  authorize: ({ identity }) => ({
    info: { name: `Member ${identity.userId}`, until: identity.expiresAt ?? null },
  }),
  onMessage: (connectionId, data) => void cluster.routeMessage(connectionId, data),
});
await cluster.start();
const commands = {
  members: async () => (await cluster.channel(ROOM).members()).length,
  sample: () => ({ cpuMs: cpuMs(), at: performance.now() }),
};
await serveCommands(`ws://${HOST}:${listener.port}/ws`, commands, () => listener.close());
