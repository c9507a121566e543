/** Lets the HTTP API of any node look after actors and documents, through a node that has that addon. */
import { FlotillaError, hasCode } from "../../lib/errors.ts";
import { type AnswerOf, type ArgsOf, type Encoding, Service } from "../../peers/rpc/service.ts";
import type { ClusterManager } from "../manager.ts";
import type {
  ActorContent,
  Addon,
  DocumentConnection,
  DocumentConnections,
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
const PROBE = "probe";
const PROBED = Symbol();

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
    /** This node's clients of a document. Missing in release 0.6. */
    connections(name: string): DocumentConnection[];
    read(name: string): Promise<DocumentContent>;
    erase(name: string): Promise<void>;
  };
}

const offered = new WeakMap<ClusterManager, readonly Addon[]>();

function topicOf(addon: Addon): string {
  return `flotilla.upkeep.${addon}`;
}

/** An empty request only asks whether the node has the addon, and gets an empty reply. */
function encodingOf(addon: Addon): Encoding {
  return {
    topicOf: () => topicOf(addon),
    writeCall: (method, argument) => JSON.stringify({ method, argument }),
    readCall(data) {
      const { method = PROBE, argument } = data === "" ? {} : JSON.parse(data as string);
      return [method, argument];
    },
    writeAnswer(answer) {
      if ("error" in answer) return JSON.stringify(answer);
      return answer.value === PROBED ? "" : JSON.stringify({ result: answer.value });
    },
    readAnswer(data) {
      const { result, error } = JSON.parse(data as string);
      return error === undefined ? { value: result } : { error };
    },
  };
}

/** It has no handlers, so that a call of this node also gets its timeout, and a hook's error stays in the log. */
function callerOf<Name extends Addon>(cluster: ClusterManager, addon: Name): Service<Services[Name]> {
  return new Service(cluster, encodingOf(addon));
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
  new Service(cluster, encodingOf(addon), { ...service, [PROBE]: () => PROBED });
}

/** Asks this node if it has the addon, and otherwise a peer. Rejects with `unsupported` if none has it. */
export async function askAddon<Name extends Addon, Method extends keyof Services[Name] & string>(
  cluster: ClusterManager,
  addon: Name,
  method: Method,
  argument: ArgsOf<Services[Name], Method>,
): Promise<AnswerOf<Services[Name], Method>> {
  const nodeId = addonsOf(cluster).includes(addon) ? cluster.nodeId : await peerWith(cluster, addon);
  return await callerOf(cluster, addon).call(nodeId, method, argument, { timeoutMs: UPKEEP_MS });
}

async function peerWith(cluster: ClusterManager, addon: Addon): Promise<string> {
  const answers = await cluster.requestNodes(topicOf(addon), "", { timeoutMs: SEARCH_MS });
  for (const [nodeId, answer] of answers) {
    if (answer === "") return nodeId;
  }
  // A node that has not answered may have the addon.
  const failure = answers.values().find((answer) => !hasCode(answer, "unsupported"));
  throw failure ?? noNodeHas(addon);
}

function noNodeHas(addon: Addon): FlotillaError {
  const why = `no connected node has called ${addon}(); start one`;
  return new FlotillaError("unsupported", `cannot look after ${addon}: ${why}`);
}

/** Asks each node that has documents. Rejects with `unsupported` if there is none. */
export async function connectionsOfDocument(
  cluster: ClusterManager,
  name: string,
): Promise<DocumentConnections> {
  const probed = [...await cluster.requestNodes(topicOf("documents"), "", { timeoutMs: SEARCH_MS })]
    .filter(([, answer]) => !hasCode(answer, "unsupported"));
  if (probed.length === 0) throw noNodeHas("documents");
  const documents = callerOf(cluster, "documents");
  const lists = await Promise.all(
    probed.map(([nodeId, answer]) =>
      answer === ""
        ? documents.call(nodeId, "connections", name, { timeoutMs: SEARCH_MS }).catch(() => null)
        : null
    ),
  );
  return {
    connections: lists.flatMap((list) => list ?? []),
    unknown: lists.filter((list) => list === null).length,
  };
}

/** Counts each document once, however many nodes have a copy. Beside a node that does not name its copies, it may count too few. */
export async function countOpenDocuments(
  cluster: ClusterManager,
  nodes: readonly NodeOverview[],
): Promise<number> {
  const holders = nodes.filter(({ report }) => report !== null && report.documents > 0);
  const least = Math.max(0, ...holders.map(({ report }) => report?.documents ?? 0));
  if (holders.length < 2) return least;
  const documents = callerOf(cluster, "documents");
  const names = await Promise.all(
    holders.map(({ nodeId }) =>
      documents.call(nodeId, "open", null, { timeoutMs: COUNT_MS }).catch(() => [])
    ),
  );
  // Clients choose the names, and could make them collide in a `Set`.
  const sorted = names.flat().sort();
  return Math.max(least, sorted.filter((name, at) => name !== sorted[at - 1]).length);
}
