/** The node, and who may do what. Routes must not import this file: they use `globalThis.cluster`. */
import process from "node:process";
import { createCluster } from "flotilla";
import { KILOWATTS_MAX, NAMES, TURBINES } from "./src/lib/farm.js";

const { NODE_ENV, REDIS_URL, CLUSTER_SECRET, PUBLIC_URL, API_TOKEN } = process.env;
const place = NODE_ENV === "development"
  ? { dev: true, dataDir: ".data" }
  : { engine: REDIS_URL, secret: CLUSTER_SECRET, publicUrl: PUBLIC_URL };

export const cluster = globalThis.cluster = createCluster({
  ...place,
  channels: { "farm:*": { latest: true } },
});

export const apiPath = "/flotilla";
export const apiToken = API_TOKEN || crypto.randomUUID();
if (!API_TOKEN) {
  console.log(`The console is at ${apiPath}/console on the page's address, and its token is ${apiToken}`);
}

/** Anybody may watch. A product checks the cookies of the request here. */
export const authenticate = () => ({});

export const authorize = ({ name, action }) => NAMES.includes(name) && action === "subscribe";

// Stands in for real sensors. Among several replicas, only the leader publishes.
setInterval(() => {
  if (!cluster.running || !cluster.isLeader) return;
  const seconds = Date.now() / 1_000;
  TURBINES.forEach((name, index) => {
    const wind = 0.55 + 0.3 * Math.sin(seconds / 7 + index * 0.8) + 0.1 * Math.sin(seconds + index * 2);
    cluster.channel(name).publish(String(Math.round(wind * KILOWATTS_MAX))).catch(console.warn);
  });
}, 100).unref();
