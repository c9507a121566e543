/**
 * Encodes member lists for a client and for the HTTP API. Their `info` would take 200 MB if it were parsed. Run by
 * `memory.mixed.test.ts`, with a smaller heap than that.
 */
import process from "node:process";
import { TimeShare } from "../../src/lib/load/time_share.ts";
import { apiRoutes } from "../../src/server/api/routes.ts";
import { SimCluster } from "../support/sim_cluster.ts";

const MEMBERS = 10_000;

const sim = new SimCluster(3);
const node = await sim.node("a", { channels: { room: { presence: true } } });
const { cluster } = node;
const ids = Array.from({ length: MEMBERS }, (_, index) => `${index}`);
for (const id of ids) node.connect(id);
const sink = node.connect("eve");
const api = apiRoutes(cluster, {});
const info = Array(340).fill({});
for (const name of ["room", "news"]) {
  await sim.settle(Promise.all(ids.map((id) => cluster.channel(name).add(id, { info }))));
  const list = await sim.settle(
    cluster.node.connections.of("eve", sink).members(name, new TimeShare(sim.clock), () => {}),
  );
  const answer = api.request(`/channels/${name}`, { headers: { host: "localhost" } });
  const response = await sim.settle(Promise.resolve(answer));
  process.stdout.write(
    `${name}: ${countIn(list)} for a client, ${countIn(await sim.settle(response.text()))} over HTTP\n`,
  );
}
await sim.stop();

function countIn(json: string): number {
  return json.match(/"connectionId"/g)?.length ?? 0;
}
