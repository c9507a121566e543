/**
 * A node that shuts down while `authenticate` or `authorize` hangs. Run by `ends_by_itself.mixed.test.ts`, with the
 * name of the function as its argument.
 */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import process from "node:process";
import { attach, connect, createCluster } from "../../mod.ts";
import { EVERYBODY } from "../support/identity.ts";

const hasStarted = Promise.withResolvers<void>();
function hang(): Promise<never> {
  hasStarted.resolve();
  return new Promise(() => {});
}

const cluster = createCluster({ nodeId: "a" });
const server = createServer();
const attachment = attach(cluster, server, { ...EVERYBODY, [process.argv[2] as string]: hang });
await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
await cluster.start();

const giveUp = new AbortController();
const url = `ws://127.0.0.1:${(server.address() as AddressInfo).port}/ws`;
const client = connect(url, { signal: giveUp.signal, reconnect: false });
client.then((each) => each.channel("news").subscribe()).catch(() => {});
await hasStarted.promise;
giveUp.abort();

await cluster.shutdown({ force: true });
await attachment.close();
server.close(() => console.log("closed"));
