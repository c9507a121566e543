/** The node under test, which `trial.ts` starts as a worker process. */
import { Hocuspocus } from "@hocuspocus/server";
import * as Y from "yjs";
import { createCluster, serve } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { documents } from "../../src/addons/hocuspocus/mod.ts";
import { tableOf } from "../../test/support/thin_page.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";
import { ROOM, TABLE } from "./contract.ts";

const HOST = "127.0.0.1";

class Board extends Actor {
  override onMessage(_connection: unknown, note: string | Uint8Array): void {
    this.storage.set("note", note);
  }
}

const hocuspocus = new Hocuspocus();
const cluster = createCluster({ nodeId: "greedy", dev: true, channels: { "*": { presence: true } } });
const listener = await serve(cluster, {
  port: 0,
  hostname: HOST,
  protocols: [documents(cluster, hocuspocus), actors(cluster, { board: Board })],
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
  /** Resolves with the time of one encoding, in ms. */
  async fillTable(cells: unknown) {
    const direct = await hocuspocus.openDirectConnection(TABLE);
    await direct.transact((doc) => Y.applyUpdate(doc, tableOf(cells as number)));
    const startedAt = performance.now();
    Y.encodeStateAsUpdate(direct.document as Y.Doc);
    const encodingMs = performance.now() - startedAt;
    await direct.disconnect();
    return encodingMs;
  },
  sample: () => ({ cpuMs: cpuMs(), at: performance.now() }),
};
await serveCommands(`ws://${HOST}:${listener.port}/ws`, commands, () => listener.close());
