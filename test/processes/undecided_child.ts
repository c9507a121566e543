/** A node that shuts down while `authenticate` and `authorize` hang. Run by `ends_by_itself.mixed.test.ts`. */
import { connect } from "../../mod.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

let hanging = 0;
function hang(): Promise<never> {
  hanging++;
  return new Promise(() => {});
}

await using node = await serveNode({ nodeId: "a" }, {
  authenticate: ({ url }) => url.endsWith("?hang") ? hang() : {},
  authorize: hang,
});
const client = await connect(`${node.url}/ws`);
client.channel("news").subscribe().catch(() => {});
new WebSocket(`${node.url}/ws?hang`).onerror = () => {};
await until("both functions hang", () => hanging === 2);
await client.close();
