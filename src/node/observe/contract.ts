/** What the HTTP API tells the console and the command about the whole cluster. */
import type { DrainReport, NodeView } from "../contract.ts";
import type { Crash } from "../crashes.ts";
import type { Tally } from "../../lib/load/tally.ts";
import type { TraceEvent } from "../../lib/load/traces.ts";
import type { Usage } from "../../lib/runtime/usage.ts";

/**
 * The scope of an HTTP API token. `monitor` allows only the metrics and the state of the nodes. `read` allows reading
 * content too, including inboxes. `send` allows only sending messages and streams, and `all` allows every request.
 */
export type ApiRight = "monitor" | "read" | "send" | "all";

/** What the HTTP API looks after, on the nodes that have called the function of that name. */
export type Addon = "actors" | "documents";

/** What a node says about itself. Rates follow from two reports of one incarnation. */
export interface NodeReport extends Usage {
  /** The release of Flotilla. */
  readonly version: string;
  readonly incarnation: string;
  /** The node's monotonic clock, in ms. */
  readonly at: number;
  readonly ready: boolean;
  readonly warnings: readonly string[];
  /** What an operator should know of the store, and may accept. Missing in release 0.6. */
  readonly notes?: readonly string[];
  /** Where other nodes connect to this one. Missing if they use a broker, and in release 0.6. */
  readonly nodeUrl?: string | undefined;
  /** The crashes that this node has seen lately. Missing in release 0.6. */
  readonly crashed?: readonly Crash[];
  readonly subscriptions: number;
  readonly addons: readonly Addon[];
  /** This node's copies of shared documents. */
  readonly documents: number;
  /** The counters of actors, once this node has started one. */
  readonly actors?: Readonly<Tally["actors"]>;
  readonly messagesIn: number;
  readonly messagesOut: number;
  readonly bytesOut: number;
  readonly refusals: number;
  /** The longest delay of the event loop in the last two seconds. */
  readonly loopDelayMs: number;
  /** The result of the latest drain through `/api/nodes`. Null until it has ended. */
  readonly drained: Pick<DrainReport, "moved" | "refused" | "timedOut"> | null;
  /** `bytesSent` counts from the first report. */
  readonly links:
    readonly (Pick<NodeView, "nodeId" | "status" | "latencyMs"> & { readonly bytesSent: number })[];
}

export interface NodeOverview extends NodeView {
  readonly report: NodeReport | null;
  /** Why there is no report. */
  readonly problem: string | null;
}

/** `GET /api/overview` */
export interface Overview {
  /** The node that has answered. */
  readonly nodeId: string;
  readonly leaderId: string | null;
  /** What the caller's token may do. */
  readonly right: ApiRight;
  readonly nodes: readonly NodeOverview[];
  /** How many shared documents are open on at least one node. */
  readonly documents: number;
  /** The nodes that have crashed lately, and that `nodes` no longer has. */
  readonly crashed: readonly Crash[];
}

/** `GET /api/trace`: what has happened since the last request with the same `watch`. */
export interface Trace {
  readonly events: readonly (TraceEvent & { readonly nodeId: string })[];
  /** How many more events there were. */
  readonly skipped: number;
  /** The nodes whose events are missing. */
  readonly silent: readonly string[];
}

export interface RunningActor {
  /** Its kind, a slash and its name. */
  readonly name: string;
  readonly nodeId: string;
  readonly connections: number;
  /** About the size of its storage, with the records of its connections. */
  readonly bytes: number;
  /** In milliseconds since the Unix epoch. */
  readonly alarm: number | null;
}

export interface ListedActor extends Pick<RunningActor, "name" | "bytes"> {
  /** Null while the actor sleeps. */
  readonly nodeId: string | null;
  readonly version: number;
}

/** `GET /api/actors` */
export interface ActorPage<Actor = RunningActor> {
  readonly actors: readonly Actor[];
  readonly next: string | null;
  /** How many nodes have not answered. */
  readonly unknown: number;
}

export type StoredActorPage = Omit<ActorPage<ListedActor>, "unknown">;

/** `GET /api/actors?sleeping=true`. Only a host knows an actor's connections and its next alarm. */
export type WholeActorPage = ActorPage<ListedActor & Partial<Pick<RunningActor, "connections" | "alarm">>>;

/** `GET /api/actors/:name` */
export interface ActorContent {
  readonly name: string;
  readonly version: number;
  /** The values that are JSON, by key. */
  readonly storage: Readonly<Record<string, unknown>>;
  /** The values that are bytes. */
  readonly storageBase64: Readonly<Record<string, string>>;
  readonly alarms: readonly {
    readonly name: string | null;
    readonly time: number;
    readonly data?: unknown;
    readonly dataBase64?: string;
  }[];
}

/** `GET /api/documents` */
export interface DocumentPage {
  readonly documents: readonly { readonly name: string; readonly isOpen: boolean; readonly bytes: number }[];
  readonly next: string | null;
}

/** `GET /api/documents/:name` */
export interface DocumentContent {
  readonly name: string;
  /** Each root as JSON, for people. */
  readonly content: Readonly<Record<string, unknown>>;
  /** The whole document, as an update of Yjs. */
  readonly base64: string;
}

/** A client that has a document open. */
export interface DocumentConnection {
  readonly connectionId: string;
  readonly userId: string | null;
  readonly nodeId: string;
  readonly isReadOnly: boolean;
}

/** `GET /api/documents/:name/connections` */
export interface DocumentConnections {
  readonly connections: readonly DocumentConnection[];
  /** How many nodes have not answered. */
  readonly unknown: number;
}

/** Asks for the first `limit` names that begin with `prefix`, and come after the name `after`. */
export interface PageQuery {
  readonly prefix: string;
  readonly after: string;
  readonly limit: number;
}
