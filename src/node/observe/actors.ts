/** The lists of actors. Only nodes with `actors()` answer their node requests. */
import type { Cluster } from "../contract.ts";
import type { ClusterManager } from "../manager.ts";
import { askAddon } from "./addons.ts";
import type { ActorPage, PageQuery, RunningActor, WholeActorPage } from "./contract.ts";

export const ACTORS_TOPIC = "flotilla.observe.actors";
const LISTING_MS = 2_000;

export async function runningActors(cluster: Cluster, query: PageQuery): Promise<ActorPage> {
  const { limit } = query, question = JSON.stringify({ ...query, limit: limit + 1 });
  const answers = await cluster.requestNodes(ACTORS_TOPIC, question, { timeoutMs: LISTING_MS });
  const all = [...answers.values()]
    .flatMap((answer) => typeof answer === "string" ? JSON.parse(answer) as RunningActor[] : [])
    .sort((one, other) => one.name < other.name ? -1 : Number(one.name > other.name));
  const silent = cluster.view().nodes.filter(({ nodeId }) => {
    const answer = answers.get(nodeId);
    return answer instanceof Error ? answer.code !== "unsupported" : answer === undefined;
  });
  const actors = all.slice(0, limit);
  return { actors, next: all.length > limit ? actors.at(-1)?.name ?? null : null, unknown: silent.length };
}

export async function allActors(cluster: ClusterManager, query: PageQuery): Promise<WholeActorPage> {
  const [stored, running] = await Promise.all([
    askAddon(cluster, "actors", "list", query),
    runningActors(cluster, query),
  ]);
  const byName = new Map(running.actors.map((actor) => [actor.name, actor]));
  const actors = stored.actors.map((actor) => ({ ...byName.get(actor.name), ...actor }));
  return { actors, next: stored.next, unknown: running.unknown };
}
