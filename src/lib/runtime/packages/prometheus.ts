/** Loads Prometheus's client. It needs the modules of Node, so this file is only loaded for the first scrape. */
import { orFromNpm } from "./npm_package.ts";

type PrometheusModule = typeof import("@prometheus-io/client");

export async function loadPrometheus(): Promise<PrometheusModule> {
  return await import("@prometheus-io/client").catch(
    orFromNpm<PrometheusModule>("@prometheus-io/client@^0.16.1"),
  );
}
