/** The list of running actors. Only nodes with `actors()` answer its node request. */
import type { Cluster } from "../contract.ts";
import type { ActorPage, RunningActor } from "./contract.ts";

export const ACTORS_TOPIC = "flotilla.observe.actors";
const LISTING_MS = 2_000;

/** A node answers with its first `limit` actors after the name `after`, as JSON. */
export interface ActorQuery {
  readonly prefix: string;
  readonly after: string;
  readonly limit: number;
}

export async function runningActors(cluster: Cluster, query: ActorQuery): Promise<ActorPage> {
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
