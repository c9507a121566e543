/** Turns the flags of a node and its file into the options of the library. */
import type { ClusterOptions, ServeOptions } from "../mod.ts";
import type { BackendOptions, WebhookOptions } from "../src/addons/backend/mod.ts";
import type { CentrifugeOptions } from "../src/addons/centrifuge/mod.ts";
import type { ConsumeOptions } from "../src/store/consumer/contract.ts";
import type { JwtOptions } from "../src/addons/jwt/mod.ts";
import { matcherOf } from "../src/lib/pattern.ts";
import type { NodeSettings } from "./node_flags.ts";

const SERVE_DEFAULTS = { hostname: "127.0.0.1", port: 8080 };
const HIDDEN = "***";

export interface NodeOptions {
  readonly cluster: Partial<ClusterOptions>;
  readonly serve: ServeOptions;
  /** Undefined if clients need no token. */
  readonly jwt?: JwtOptions | undefined;
  readonly webhook?: NodeWebhookOptions | undefined;
  readonly backend?: BackendOptions | undefined;
  /** Undefined if the protocol is off. */
  readonly centrifuge?: CentrifugeOptions | undefined;
  readonly outbox?: NodeOutboxOptions | undefined;
}

export interface NodeOutboxOptions {
  readonly url: string;
}

type NodeWebhookOptions = WebhookOptions & Partial<Omit<ConsumeOptions, "timeoutMs">>;

export type FileOptions = { readonly [Section in keyof NodeOptions]?: Partial<NodeOptions[Section]> };

/** The settings that are simply an option, each with its path in the file. */
export const OPTION_PATHS: {
  readonly [Name in keyof NodeSettings]:
    | `cluster.${keyof ClusterOptions}${"" | `.${string}`}`
    | `serve.${keyof ServeOptions}`
    | `jwt.${keyof JwtOptions}`
    | `webhook.${keyof NodeWebhookOptions}`
    | `backend.${keyof BackendOptions}`
    | `centrifuge.${keyof CentrifugeOptions}`
    | `outbox.${keyof NodeOutboxOptions}`;
} = {
  engine: "cluster.engine",
  raft: "cluster.raft",
  id: "cluster.nodeId",
  nodes: "cluster.nodes",
  transport: "cluster.transportType",
  channel: "cluster.channelName",
  clusterName: "cluster.clusterName",
  secret: "cluster.secret",
  redis: "cluster.redisConnectionString",
  redisReplicas: "cluster.redisReplicas",
  adoptStore: "cluster.adoptStore",
  rabbitmq: "cluster.rabbitMQConnectionString",
  dataDir: "cluster.dataDir",
  allowInMemory: "cluster.allowInMemory",
  inbox: "cluster.users.history.entries",
  logs: "cluster.logs.store",
  clientLogs: "cluster.logs.clients",
  nodeUrl: "cluster.nodeUrl",
  publicUrl: "cluster.publicUrl",
  bootstrapExpect: "cluster.bootstrapExpect",
  witness: "cluster.witness",
  electionTimeoutMs: "cluster.electionTimeoutMs",
  heartbeatMs: "cluster.heartbeatMs",
  rebalance: "cluster.rebalance",
  dev: "cluster.dev",
  host: "serve.hostname",
  port: "serve.port",
  clusterPort: "serve.clusterPort",
  origins: "serve.origins",
  trustProxy: "serve.trustProxy",
  compress: "serve.compress",
  httpClients: "serve.httpClients",
  pushJoinLeave: "centrifuge.pushJoinLeave",
  apiToken: "serve.apiToken",
  jwtSecret: "jwt.secret",
  jwtPublicKey: "jwt.publicKey",
  jwksUrl: "jwt.jwksUrl",
  jwtIssuer: "jwt.issuer",
  jwtAudience: "jwt.audience",
  webhookUrl: "webhook.url",
  webhookSecret: "webhook.secret",
  webhookEvents: "webhook.events",
  webhookChannels: "webhook.channels",
  webhookSkipAfterMs: "webhook.skipAfterMs",
  backendUrl: "backend.url",
  backendSecret: "backend.secret",
  backendCalls: "backend.calls",
  backendHeaders: "backend.headers",
  outbox: "outbox.url",
};

/** Settings win over the file. Options that neither gives are left out, so that the library's defaults apply. */
export function optionsOf(settings: NodeSettings, file: FileOptions = {}): NodeOptions {
  let options: NodeOptions = { cluster: { ...file.cluster }, serve: { ...SERVE_DEFAULTS, ...file.serve } };
  const set = (path: readonly string[], value: unknown): void => {
    if (value !== undefined) options = withValue(options, path, value) as NodeOptions;
  };
  // There can be only one key, so a flag replaces the file's key of any kind.
  const hasKey = (settings.jwtSecret ?? settings.jwtPublicKey ?? settings.jwksUrl) !== undefined;
  for (const [name, value] of Object.entries(file.jwt ?? {})) {
    if (!hasKey || !["secret", "publicKey", "jwksUrl"].includes(name)) set(["jwt", name], value);
  }
  for (const section of ["webhook", "backend", "outbox"] as const) {
    for (const [name, value] of Object.entries(file[section] ?? {})) set([section, name], value);
  }
  set(["centrifuge"], file.centrifuge ?? (settings.centrifuge ? {} : undefined));
  for (const [name, path] of Object.entries(OPTION_PATHS)) {
    set(path.split("."), settings[name as keyof NodeSettings]);
  }
  if (options.jwt !== undefined) set(["jwt", "allowAnonymous"], settings.allowAnonymous);
  if (settings.centrifuge === false) options = { ...options, centrifuge: undefined };
  if (options.centrifuge !== undefined) set(["serve", "httpClients"], options.serve.httpClients ?? true);
  for (const right of ["monitor", "read", "send"] as const) {
    const token = settings[`${right}Token`];
    if (token !== undefined) set(["serve", "apiTokens", token], right);
  }
  if (settings.history ?? settings.presence) {
    set(["cluster", "channels"], channelsOf(settings, file.cluster?.channels));
  }
  if ([options.serve.origins].flat().includes("*")) set(["serve", "origins"], "*");
  return options;
}

function withValue(target: unknown, [first, ...rest]: readonly string[], value: unknown): unknown {
  if (first === undefined) return value;
  // What should be an object and is none stays, so that the library refuses it.
  if (target !== undefined && typeof target !== "object") return target;
  const object: Record<string, unknown> = { ...target };
  return { ...object, [first]: withValue(object[first], rest, value) };
}

/**
 * Only the first pattern that matches a channel applies. So a pattern also gets what the wider ones of the other flag
 * and of the file say.
 */
export function channelsOf(
  { history = [], presence = [] }: NodeSettings,
  ofFile?: ClusterOptions["channels"],
): ClusterOptions["channels"] {
  const covers = (wide: string, pattern: string): boolean => matcherOf(wide)(pattern);
  const written = Object.entries(ofFile ?? {});
  if (!written.every(([, options]) => typeof options === "object")) return ofFile;
  const patterns = [
    ...new Set([
      ...history.map(({ pattern }) => pattern),
      ...presence,
      ...written.map(([pattern]) => pattern),
    ]),
  ];
  // A pattern that is covered by more others is narrower, and must come first.
  const depthOf = (pattern: string): number => patterns.filter((each) => covers(each, pattern)).length;
  const narrowFirst = patterns.toSorted((one, other) => depthOf(other) - depthOf(one));
  const histories = history.toSorted((one, other) => depthOf(other.pattern) - depthOf(one.pattern));
  return Object.fromEntries(narrowFirst.map((pattern) => {
    const entries = histories.find((each) => covers(each.pattern, pattern))?.entries;
    const base = written.find(([wide]) => covers(wide, pattern))?.[1];
    return [pattern, {
      ...base,
      presence: presence.some((each) => covers(each, pattern)) || (base?.presence ?? false),
      ...entries && { history: { ...base?.history, entries } },
    }];
  }));
}

/** Returns `options` as JSON, without secrets, tokens, keys and the credentials in URLs. */
export function withoutSecrets(options: object): string {
  return JSON.stringify(options, (key: string, value: unknown): unknown => {
    if (["secret", "apiToken", "publicKey"].includes(key)) return HIDDEN;
    if (key === "apiTokens") {
      return Object.fromEntries(Object.values(value ?? {}).map((right, at) => [`${HIDDEN}${at + 1}`, right]));
    }
    if (typeof value !== "string") return value;
    if (!value.includes("://")) return key.endsWith("ConnectionString") ? HIDDEN : value;
    // A password before the host may have a question mark, and one in the query an at sign.
    if (/\?.*@/s.test(value)) return HIDDEN;
    return value.replace(/:\/\/.*@/s, `://${HIDDEN}@`).replace(/\?.*/s, `?${HIDDEN}`);
  }, 2);
}
