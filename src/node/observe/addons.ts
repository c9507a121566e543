/** Lets the HTTP API of any node look after actors and documents, through a node that has that addon. */
import { type ErrorCode, FlotillaError, hasCode } from "../../lib/errors.ts";
import type { ClusterManager } from "../manager.ts";
import type {
  ActorContent,
  Addon,
  DocumentContent,
  DocumentPage,
  NodeOverview,
  PageQuery,
  StoredActorPage,
} from "./contract.ts";

const SEARCH_MS = 2_000;
const COUNT_MS = 1_000;
/** Longer than an addon waits for a host or a hook by default, so that its own error arrives. */
const UPKEEP_MS = 60_000;

/** What each addon answers. Arguments and results travel as JSON. */
interface Services {
  readonly actors: {
    list(query: PageQuery): Promise<StoredActorPage>;
    read(name: string): Promise<ActorContent>;
    /** `changes` is the body of the request. */
    repair(repair: { readonly name: string; readonly changes: string }): Promise<void>;
    erase(name: string): Promise<void>;
  };
  readonly documents: {
    list(query: PageQuery): Promise<DocumentPage>;
    /** The names of this node's copies. */
    open(nothing: null): string[];
    read(name: string): Promise<DocumentContent>;
    erase(name: string): Promise<void>;
  };
}

type ArgumentOf<Method> = Method extends (argument: infer Argument) => unknown ? Argument : never;
type ResultOf<Method> = Method extends (argument: never) => infer Result ? Awaited<Result> : never;

/** A node request would report each error as `handler-failed`. */
interface Answer {
  readonly result?: unknown;
  readonly error?: { readonly code: ErrorCode; readonly message: string };
}

const offered = new WeakMap<ClusterManager, readonly Addon[]>();

function topicOf(addon: Addon): string {
  return `flotilla.upkeep.${addon}`;
}

export function addonsOf(cluster: ClusterManager): readonly Addon[] {
  return offered.get(cluster) ?? [];
}

/** Makes this node answer for an addon. */
export function offer<Name extends Addon>(
  cluster: ClusterManager,
  addon: Name,
  service: Services[Name],
): void {
  offered.set(cluster, [...addonsOf(cluster), addon]);
  cluster.onNodeRequest(topicOf(addon), async (data) => {
    // An empty request only asks whether the node has the addon.
    if (data === "") return "";
    const { method, argument } = JSON.parse(data as string);
    const call = service[method as keyof Services[Name]] as (argument: unknown) => unknown;
    try {
      return JSON.stringify({ result: await call(argument) } satisfies Answer);
    } catch (thrown) {
      if (!(thrown instanceof FlotillaError)) throw thrown;
      return JSON.stringify({ error: { code: thrown.code, message: thrown.message } } satisfies Answer);
    }
  });
}

/** Asks this node if it has the addon, and otherwise a peer. Rejects with `unsupported` if none has it. */
export async function askAddon<Name extends Addon, Method extends keyof Services[Name]>(
  cluster: ClusterManager,
  addon: Name,
  method: Method,
  argument: ArgumentOf<Services[Name][Method]>,
): Promise<ResultOf<Services[Name][Method]>> {
  const nodeId = addonsOf(cluster).includes(addon) ? cluster.nodeId : await peerWith(cluster, addon);
  const result = await askNode(cluster, nodeId, addon, { method, argument }, UPKEEP_MS);
  return result as ResultOf<Services[Name][Method]>;
}

async function peerWith(cluster: ClusterManager, addon: Addon): Promise<string> {
  const answers = await cluster.requestNodes(topicOf(addon), "", { timeoutMs: SEARCH_MS });
  for (const [nodeId, answer] of answers) {
    if (answer === "") return nodeId;
  }
  // A node that has not answered may have the addon.
  const failure = answers.values().find((answer) => !hasCode(answer, "unsupported"));
  const why = `no connected node of release 0.6 or later has called ${addon}(); start one`;
  throw failure ?? new FlotillaError("unsupported", `cannot look after ${addon}: ${why}`);
}

async function askNode(
  cluster: ClusterManager,
  nodeId: string,
  addon: Addon,
  question: object,
  timeoutMs: number,
): Promise<unknown> {
  const reply = await cluster.requestNode(nodeId, topicOf(addon), JSON.stringify(question), { timeoutMs });
  const { result, error }: Answer = JSON.parse(reply as string);
  if (error !== undefined) throw new FlotillaError(error.code, error.message);
  return result;
}

/** Counts each document once, however many nodes have a copy. Beside a node that does not name its copies, it may count too few. */
export async function countOpenDocuments(
  cluster: ClusterManager,
  nodes: readonly NodeOverview[],
): Promise<number> {
  const holders = nodes.filter(({ report }) => report !== null && report.documents > 0);
  const least = Math.max(0, ...holders.map(({ report }) => report?.documents ?? 0));
  if (holders.length < 2) return least;
  const question = { method: "open", argument: null };
  const names = await Promise.all(
    holders.map(({ nodeId }) => askNode(cluster, nodeId, "documents", question, COUNT_MS).catch(() => [])),
  );
  // Clients choose the names, and could make them collide in a `Set`.
  const sorted = (names as string[][]).flat().sort();
  return Math.max(least, sorted.filter((name, at) => name !== sorted[at - 1]).length);
}
