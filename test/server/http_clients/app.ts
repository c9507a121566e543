/** The application of these tests. A token is `USER` or `USER@EXPIRY`. */
import type { ClusterOptions, ServeOptions } from "../../../mod.ts";
import { centrifuge } from "../../../src/addons/centrifuge/mod.ts";
import { silentLogger } from "../../../src/lib/logger.ts";

export const PAGE = "https://app.example";

export const CLUSTER: ClusterOptions = {
  secret: "the secret of the tests for HTTP clients",
  logger: silentLogger,
  channels: {
    "room:*": { history: { entries: 10_000 }, presence: true },
    "short:*": { history: { entries: 3 } },
  },
  users: { history: { entries: 1_000 } },
};

/** For nodes in the test's own process. They elect their first leader sooner. */
export const QUICK_CLUSTER: ClusterOptions = { ...CLUSTER, electionTimeoutMs: 100, heartbeatMs: 20 };

export const ROUTES: Omit<ServeOptions, "port"> = {
  httpClients: true,
  protocols: [centrifuge()],
  origins: [PAGE, "https://other.example"],
  authenticate(request) {
    const [userId = "", expiry] = new URL(request.url).searchParams.get("token")?.split("@") ?? [];
    if (userId === "" || userId === "wrong") return null;
    return { userId, ...expiry !== undefined && { expiresAt: Number(expiry) } };
  },
  authorize: ({ name }) => name !== "secret",
  onMessage: (connectionId, data, cluster) => void cluster.routeMessage(connectionId, data),
  async onRequest(_connectionId, data, cluster) {
    if (typeof data !== "string" || !data.startsWith("tell ")) return data;
    const [, userId = "", text = ""] = data.split(" ");
    await cluster.user(userId).publish(text);
    return "";
  },
};
