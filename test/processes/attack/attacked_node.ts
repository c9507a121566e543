/**
 * A node under attack, as it would run in a container with little memory. Runs on every runtime. Passes the
 * messages of its clients on to other clients: if alice sends `bob hello`, bob receives `alice hello`. The
 * environment variable FLOTILLA_ATTACKED contains an `AttackedJob` as JSON.
 */
import process from "node:process";
import type { Logger } from "../../../mod.ts";

export interface AttackedJob {
  readonly nodeId: string;
  readonly port: number;
  readonly nodes: readonly string[];
  readonly memoryBytes: number;
  /** The token that clients must add to their URL as `?token=`. */
  readonly token: string;
}

/** How long `authenticate` takes. */
const AUTHENTICATE_MS = 20;
/** When a client sends this text, the node answers with the long message `MORE`. */
const WANTS_MORE = "more";
const MORE = "m".repeat(65_536);

const job = JSON.parse(process.env["FLOTILLA_ATTACKED"] ?? "") as AttackedJob;
// The test cannot really limit the memory of the process, so it reports a fake limit to the library.
process.constrainedMemory = () => job.memoryBytes;
// The library computes its defaults when it is imported.
const { createCluster, serve } = await import("../../../mod.ts");

const say = (message: string, fields: object = {}): void => console.log(message, JSON.stringify(fields));
const logger: Logger = { debug() {}, info() {}, warn: say, error: say };
const cluster = createCluster({
  nodeId: job.nodeId,
  nodePort: job.port,
  nodes: job.nodes,
  secret: "only the nodes know",
  logger,
});
cluster.on("nodeup", ({ nodeId }) => console.log(`up ${nodeId}`));
cluster.on("nodedown", ({ nodeId, reason }) => console.log(`down ${nodeId} ${reason}`));
await serve(cluster, {
  port: job.port,
  apiToken: job.token,
  async authenticate(request) {
    await new Promise((resolve) => setTimeout(resolve, AUTHENTICATE_MS));
    const query = new URL(request.url).searchParams;
    return query.get("token") === job.token ? { connectionId: query.get("id") ?? "" } : null;
  },
  async onMessage(connectionId, data) {
    if (typeof data !== "string") return;
    if (data === WANTS_MORE) return void await cluster.deliver([connectionId], MORE);
    const space = data.indexOf(" ");
    if (space < 0) return;
    const to = data.slice(0, space);
    const outcome = (await cluster.deliver([to], connectionId + data.slice(space))).get(to);
    if (outcome !== "delivered") console.log(`not delivered from ${connectionId} to ${to}: ${outcome}`);
  },
});
await cluster.start();
console.log("ready");
