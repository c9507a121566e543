/** The node, and who may do what. Only server.js imports this file: each import in a route would create a node. */
import process from "node:process";
import { createCluster } from "flotilla";
import { ROOM, userOf } from "./chat.js";

const { NODE_ENV, REDIS_URL, CLUSTER_SECRET, PUBLIC_URL, API_TOKEN } = process.env;
const place = NODE_ENV === "development"
  ? { dev: true, dataDir: ".data" }
  : { engine: REDIS_URL, secret: CLUSTER_SECRET, publicUrl: PUBLIC_URL };
const channels = { [ROOM]: { presence: true, history: { entries: 1_000 } } };

export const cluster = globalThis.cluster = createCluster({ ...place, channels });

export const apiPath = "/flotilla";
export const apiToken = API_TOKEN || crypto.randomUUID();
if (!API_TOKEN) {
  console.log(`The console is at ${apiPath}/console on the page's address, and its token is ${apiToken}`);
}

export function authenticate(request) {
  const userId = userOf(request.headers.get("cookie"));
  return userId === undefined ? null : { userId };
}

/** Pages only read. They write through the Server Action. */
export const authorize = ({ name, action }) => name === ROOM && action !== "publish";
