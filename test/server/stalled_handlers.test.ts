/** Tests that a client cannot bypass `limits.unhandledBytes` by reconnecting. */
import { afterEach, expect, test } from "bun:test";
import { acceptor, bunSockets, serve } from "../../mod.ts";
import { FakeCluster } from "../support/fake_cluster.ts";
import { until } from "../support/until.ts";
import { type OwnServer, serveSockets } from "./own_server.ts";
import { OPCODE, RawClient } from "./raw_client.ts";

let server: OwnServer;
afterEach(() => server.close());

test.each([["serve()", 503], ["acceptor()", 1013]] as const)(
  "%s refuses new clients while stalled handlers hold twice limits.unhandledBytes",
  async (host, refusal) => {
    const cluster = new FakeCluster();
    const database = Promise.withResolvers<void>();
    let messages = 0;
    const options = {
      limits: { unhandledBytes: 40_000 },
      onMessage(): Promise<void> {
        messages++;
        return database.promise;
      },
    };
    server = host === "serve()"
      ? await serve(cluster, { port: 0, ...options })
      : await serveSockets(cluster, { acceptor: () => acceptor(cluster, options), bunSockets });

    /** Connects, sends one message and disconnects. Returns the HTTP status or close code of a refusal. */
    async function visit(): Promise<number | "handled"> {
      const client = await RawClient.connect(server.port, "/ws");
      const refusedWith = (): number | undefined =>
        client.status > 101 ? client.status : client.closeFrame()?.code;
      await until(
        "the server has decided",
        () => cluster.connections.size === 1 || refusedWith() !== undefined,
      );
      if (refusedWith() === undefined) {
        const before = messages;
        client.send(OPCODE.text, "x".repeat(30_000));
        await until("the handler has the message", () => messages > before);
      }
      client.destroy();
      await until("the client has gone", () => cluster.connections.size === 0);
      return refusedWith() ?? "handled";
    }

    for (const expected of ["handled", "handled", "handled", refusal] as const) {
      expect(await visit()).toBe(expected);
    }
    database.resolve();
    expect(await visit()).toBe("handled");
  },
);
