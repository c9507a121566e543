/** Chooses the address that a node announces to the other nodes. */
import { lookup } from "node:dns/promises";
import { hostname, networkInterfaces } from "node:os";
import { engineDefaults } from "../src/store/options.ts";
import { FlotillaError } from "../src/lib/errors.ts";
import { withoutBrackets } from "../src/lib/net/loopback.ts";
import type { NodeOptions } from "./node_options.ts";
import type { Warn } from "./node_values.ts";

/** Adds `nodeAddress` and `nodePort`, unless the file has them. */
export async function withOwnAddress(options: NodeOptions, warn: Warn): Promise<NodeOptions> {
  const { cluster, serve } = options;
  const { nodeAddress = await addressOf(options, warn), nodePort = serve.clusterPort ?? serve.port } =
    cluster;
  return { ...options, cluster: { ...cluster, nodeAddress, nodePort } };
}

/** Replaces a wildcard like 0.0.0.0 with a name of this machine. The public URL may be that of a load balancer. */
async function addressOf({ cluster, serve }: NodeOptions, warn: Warn): Promise<string> {
  const host = withoutBrackets(serve.hostname ?? "");
  if (host !== "0.0.0.0" && host !== "::") return host.includes(":") ? `[${host}]` : host;
  const publicUrl = URL.parse(cluster.publicUrl ?? "");
  const transport = cluster.transportType ?? engineDefaults(cluster).transportType ?? "ws";
  const isDialled = cluster.nodeUrl === undefined && transport === "ws";
  if (isDialled && publicUrl !== null && await isThisMachine(publicUrl, serve.port)) {
    return publicUrl.hostname;
  }
  const name = mayAsk("hostname") ? hostname() : (URL.parse(cluster.nodeUrl ?? "") ?? publicUrl)?.hostname;
  if (name === undefined) {
    const remedy = "--node-url, or the permission --allow-sys=hostname to find out this machine's name";
    throw new FlotillaError("unsupported", `--host ${host} needs ${remedy}`);
  }
  if (isDialled && publicUrl !== null) {
    warn(
      `other nodes will dial this one at "${name}": if that name does not lead them here, set --node-url (FLOTILLA_NODE_URL)`,
    );
  }
  return name;
}

async function isThisMachine(url: URL, port: number): Promise<boolean> {
  if (!mayAsk("networkInterfaces")) return false;
  try {
    // A loopback address with another port is a port that a container has published.
    const own = Object.values(networkInterfaces()).flat().filter((each) =>
      !each?.internal || url.port === `${port}`
    );
    const found = await lookup(withoutBrackets(url.hostname), { all: true });
    return found.length > 0 && found.every(({ address }) => own.some((each) => each?.address === address));
  } catch {
    // The name is unknown here, or a sandbox hides the interfaces.
    return false;
  }
}

function mayAsk(kind: "hostname" | "networkInterfaces"): boolean {
  const deno = (globalThis as { Deno?: typeof Deno }).Deno;
  return deno === undefined || deno.permissions.querySync({ name: "sys", kind }).state === "granted";
}
