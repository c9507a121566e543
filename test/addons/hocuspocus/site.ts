import { setTimeout as sleep } from "node:timers/promises";
import { serve } from "../../../mod.ts";
import { until } from "../../support/until.ts";
import { BaseSite } from "./base_site.ts";

/** A site with real sockets, in real time. Only tests of sockets and of Redis need that: see virtual_site.ts. */
export class Site extends BaseSite {
  until = until;
  sleep = sleep;
  serve = serve;
  WebSocket = WebSocket;

  optionsOfNode({ engine }) {
    if (engine !== undefined) return {};
    return { nodes: this.nodes.map(({ url }) => url), electionTimeoutMs: 300, heartbeatMs: 50 };
  }
}
