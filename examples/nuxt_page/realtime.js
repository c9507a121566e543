/** The node, and who may do what. */
import process from "node:process";
import { createCluster } from "flotilla";

const { NODE_ENV, REDIS_URL, CLUSTER_SECRET, PUBLIC_URL, API_TOKEN } = process.env;
const place = NODE_ENV === "development"
  ? { dev: true, dataDir: ".data" }
  : { engine: REDIS_URL, secret: CLUSTER_SECRET, publicUrl: PUBLIC_URL };

export const cluster = createCluster({ ...place, channels: { board: { history: { entries: 200 } } } });

export const apiPath = "/flotilla";
export const apiToken = API_TOKEN || crypto.randomUUID();
if (!API_TOKEN) {
  console.log(`The console is at ${apiPath}/console on the page's address, and its token is ${apiToken}`);
}

/** Anybody may connect. A product checks the cookies of the request here. */
export const authenticate = () => ({});

export const authorize = ({ name }) => name === "board";

export const onPublish = ({ data }) =>
  (typeof data === "string" && data.length <= 140) || { refuse: "a note is text of up to 140 characters" };
