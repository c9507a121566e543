/** Makes docs/metrics.md from the table of metrics. */
import { METRICS } from "../../src/node/observe/metrics.ts";
import { table } from "./code.mjs";

export function metricsPage() {
  const rows = METRICS.map((
    { name, label, type, help },
  ) => [`\`${name}${label ? `{${label}}` : ""}\``, type, help]);
  return `# Metrics

Each node reports these at [\`/metrics\`](command.md#metrics). Counters begin with 0 when the node starts.

${table(["metric", "type", "meaning"], rows)}
`;
}
