/** Makes the page of options from the doc comments of the public types, and checks the defaults that they name. */
import { CONNECT_DEFAULTS } from "../../src/client/contract.ts";
import { resolveOptions } from "../../src/node/options.ts";
import { ACCOUNTS } from "../../src/lib/load/ledger.ts";
import { resolveLimits } from "../../src/server/sockets/limits.ts";
import { beginsWith, bytes, constant, count, table, withLinks } from "./code.mjs";
import { commentOf, nodesOf } from "./exports.mjs";
import { SUBSCRIPTIONS_DEFAULT } from "./limits.mjs";

const cluster = resolveOptions({ nodeId: "a" });

const COLUMNS = ["option", "meaning", "default"];

/** These options have no default, or one that depends on the runtime. */
const UNCHECKED = ["nodeId", "guest"];

const SHARES = { 4: "a quarter", 8: "an eighth", 16: "a sixteenth" };
const { outboxes, unfinished, backlog, unhandled } = ACCOUNTS;
const termsOf = ({ part, bytesMax }) => [SHARES[part] ?? `1/${part}`, `at most ${bytes(bytesMax)}`];

/** The defaults of these options depend on the memory. Their comments must contain all of these texts. */
const FORMULAS = {
  clientBytesMax: termsOf({ part: outboxes.part / 2, bytesMax: 2 * outboxes.bytesMax }),
  unfinishedBytes: termsOf(unfinished),
  backlogBytes: termsOf(backlog),
  unhandledBytes: termsOf(unhandled),
  nodeSubscriptionsMax: SUBSCRIPTIONS_DEFAULT,
};

/** The groups of the options of `createCluster`, each with its heading, a sentence, and its options in their order. */
const CLUSTER_GROUPS = [
  [
    "Basics",
    "[Deploying](deploying.md) says which of `engine` and `dataDir` to choose.",
    "dev secret engine dataDir publicUrl clusterName channels users logger",
  ],
  [
    "Way of running",
    "For [Redis](redis.md), and for [direct links and brokers](brokers.md).",
    "allowInMemory redisTls redisReplicas adoptStore logs nodes nodeId nodeAddress nodePort nodeUrl nodeTls bootstrapExpect witness raft " +
    "recoverAfterMs guest rebalance transportType redisConnectionString rabbitMQConnectionString rabbitMQTls",
  ],
  [
    "Limits",
    "[Limits](limits.md) says what happens beyond each.",
    "messageBytesMax outboxBytesMax slowConsumer clientBytesMax connectionChannelsMax nodeSubscriptionsMax " +
    "connectionStreamBytesMax deliveryTimeoutMs proposalTimeoutMs peerTimeoutMs",
  ],
  [
    "Rarely",
    "For tuning and tests.",
    "unknownConnection seal channelName chunkSize streamWindowBytes pingIntervalMs electionTimeoutMs heartbeatMs " +
    "voterReplaceAfterMs healthCheckIntervalMs clockSkewMaxMs clock random",
  ],
];

/** The page begins with these: the options that most applications set, by the call that takes them. */
const COMMON = [
  ["createCluster", "dev", "develop on one machine, without a secret or a store"],
  ["createCluster", "secret", "let only your own nodes join"],
  ["createCluster", "engine", "keep everything in Redis, and connect the nodes through it"],
  ["createCluster", "dataDir", "keep everything in a folder instead"],
  ["createCluster", "publicUrl", "tell clients where to reach this node in a deploy"],
  ["createCluster", "channels", "give channels a history, presence or a latest value"],
  ["createCluster", "users", "give each user an inbox"],
  ["serve", "port", "choose where to listen"],
  ["serve", "hostname", "listen beyond loopback"],
  ["serve", "authenticate", "say who a client is"],
  ["serve", "authorize", "say what it may do in channels, logs and actors"],
  ["serve", "trustProxy", "name your load balancer, so that limits see each client's address"],
];

/** Each section has a heading, the types whose options it lists, the defaults that the code uses for them, and perhaps groups. */
const SECTIONS = [
  ["`createCluster`", ["ClusterOptions"], cluster, CLUSTER_GROUPS],
  ["A pattern in `channels`", ["ChannelOptions"], { leaveDelayMs: constant("LEAVE_DELAY_MS_DEFAULT") }],
  ["`users`", ["UsersOptions"], { leaveDelayMs: constant("LEAVE_DELAY_MS_DEFAULT") }],
  ["`logs`", ["LogsOptions"], {}],
  ["A new log", ["LogOptions"], {}],
  ["`retain` and `history`", ["Retention"], {}],
  ["`serve` and `attach`", ["ServeOptions", "AttachOptions"], {
    heartbeatTimeoutMs: constant("HEARTBEAT_TIMEOUT_MS_DEFAULT"),
  }],
  ["`limits`", ["ServerLimits"], resolveLimits()],
  ["What `authenticate` returns", ["Identity"], {}],
  ["Messages and publications", ["DeliverOptions", "BroadcastOptions"], {}],
  ["`publish` in a channel or to a user", ["ChannelPublishOptions"], {}],
  ["Streams", ["StreamOptions"], {
    chunkSize: cluster.chunkSize,
    idleTimeoutMs: constant("IDLE_TIMEOUT_MS_DEFAULT"),
    stallTimeoutMs: constant("STALL_TIMEOUT_MS_DEFAULT"),
  }],
  ["`shutdown` and `drain`", ["DrainOptions"], { deadlineMs: constant("DEADLINE_MS_DEFAULT") }],
  ["The shared state", ["ReadOptions", "LeaseOptions", "WatchOptions"], {}],
  ["`histories`", ["HistoriesQuery"], {}],
  ["`consume`", ["ConsumeOptions"], {
    backlogBytesMax: constant("BACKLOG_BYTES_DEFAULT"),
    timeoutMs: constant("HANDLER_MS_DEFAULT"),
  }],
  ["`restore`", ["RestoreOptions"], {}],
  ["`connect`", ["ConnectOptions"], CONNECT_DEFAULTS],
  ["`client.subscribe`", ["SubscriptionOptions"], {}],
  ["`client.listen`", ["ClientListenOptions"], {}],
  ["`jwt`", ["JwtOptions"], {}],
  ["`centrifuge`", ["CentrifugeOptions"], {}],
  ["`documents`", ["DocumentsOptions"], {
    documentBytesMax: constant("DOCUMENT_BYTES_DEFAULT"),
    hookTimeoutMs: constant("HOOK_TIMEOUT_MS_DEFAULT"),
  }],
  ["`actors`", ["ActorsOptions"], {
    idleMs: constant("ACTOR_IDLE_MS_DEFAULT"),
    newActorsPerHour: constant("NEW_ACTORS_PER_HOUR_DEFAULT"),
  }],
  ["`request` of an actor", ["ActorRequestOptions"], {}],
  ["`webhook`", ["WebhookOptions"], { timeoutMs: constant("WEBHOOK_TIMEOUT_MS_DEFAULT") }],
  ["`backend`", ["BackendOptions"], {
    timeoutMs: constant("CALL_TIMEOUT_MS_DEFAULT"),
    concurrency: constant("CALLS_IN_FLIGHT_DEFAULT"),
    answerBytesMax: constant("CALL_ANSWER_BYTES_DEFAULT"),
  }],
  ["`chatServer`", ["ChatServerOptions"], {}],
  ["`useAssistant`", ["AssistantSettings"], {}],
  ["`createResumableStreamContext`", ["ResumableStreamOptions"], {}],
];

/** Returns the options of a section by name, each with its declaration. */
function optionsOf(surface, types) {
  const options = types.flatMap((type) => surface.membersOf(surface.symbolOf(type)))
    .filter((option) => option.name !== "signal");
  // If several types have an option, the first one counts.
  return new Map(options.reverse().map((option) => [option.name, nodesOf(option)[0]]));
}

/** So that a new name is a decision: the entry points, their exported values, and the options on this page. */
export function sizeOf(surface) {
  const exports = surface.modules.flatMap((module) => module.exports);
  return {
    entryPoints: surface.modules.length,
    values: exports.filter(({ symbol }) => surface.isValue(symbol)).length,
    options: SECTIONS.reduce((sum, [, types]) => sum + optionsOf(surface, types).size, 0),
  };
}

/** Tells the API reference which options this page describes, so that it can link to them. */
export function optionSections(surface) {
  const sections = SECTIONS.map(([heading, types]) => ({
    heading,
    symbols: types.map((type) => surface.symbolOf(type)),
    nodes: new Set(optionsOf(surface, types).values()),
  }));
  return {
    lists: (symbol) => sections.some(({ symbols }) => symbols.includes(symbol)),
    /** Returns the heading under which a member of the type `symbol` stands, if any. */
    sectionOf(symbol, node) {
      const found = sections.filter(({ nodes }) => nodes.has(node));
      return (found.find(({ symbols }) => symbols.includes(symbol)) ?? found[0])?.heading;
    },
  };
}

/** Returns the page, and adds to `problems` each comment that is missing or names a wrong default. */
export function optionsPage(surface, problems) {
  const sections = SECTIONS.map(([heading, types, defaults, groups]) => {
    const options = optionsOf(surface, types);
    const rows = [...options.keys()].sort().map((name) => {
      const comment = commentOf(options.get(name));
      if (comment === "") problems.push(`${name} of ${types[0]} has no doc comment`);
      const { meaning, byDefault } = partsOf(comment);
      const expected = expectedDefault(name, defaults[name], byDefault);
      if (expected !== undefined) {
        problems.push(
          `the doc comment of ${name} has the default "${byDefault}", but the code has ${expected}`,
        );
      }
      // Of "86,400,000 (a day)", a reader needs only the words.
      return [`\`${name}\``, withLinks(meaning, ""), byDefault.replace(/^\d+(?:,\d{3}){2,} \((.+)\)$/, "$1")];
    });
    return `## ${heading}\n\n${
      groups === undefined ? table(COLUMNS, rows) : grouped(rows, groups, problems)
    }`;
  });
  const common = COMMON.map(([call, name, purpose]) => {
    const [heading, types] = SECTIONS.find(([each]) => each.startsWith(`\`${call}\``));
    if (!optionsOf(surface, types).has(name)) problems.push(`${name} is no option of ${call}`);
    const anchor = heading.toLowerCase().replaceAll("`", "").replaceAll(" ", "-");
    return [`\`${name}\``, `[\`${call}\`](#${anchor})`, purpose];
  });
  return `# Options

Most applications set only some of these:

${table(["option", "of", "to"], common)}

The [API reference](api.md) has the types of these options. \`attach\` and \`flotillaRoutes\` take the options of \`serve\`
that are not about listening, and also \`apiPath\`. The reference also says which calls take a \`signal\` that aborts them.

${sections.join("\n\n")}
`;
}

/** Returns a table for each group, and adds to `problems` each option that is not in exactly one. */
function grouped(rows, groups, problems) {
  const left = new Map(rows.map((row) => [row[0].replaceAll("`", ""), row]));
  const tables = groups.map(([heading, sentence, names]) => {
    const own = names.split(" ").flatMap((name) => {
      const row = left.get(name);
      if (left.delete(name)) return [row];
      problems.push(`the group "${heading}" has ${name}, which is no option or is in another group`);
      return [];
    });
    return `### ${heading}\n\n${sentence}\n\n${table(COLUMNS, own)}`;
  });
  for (const name of left.keys()) {
    problems.push(`the option ${name} has no group: see scripts/reference/options.mjs`);
  }
  return tables.join("\n\n");
}

/** Splits a doc comment into the default that it names and all its other text, on one line and without examples. */
function partsOf(comment) {
  const sentences = comment.replace(/^@example[^]*/m, "").replace(/^- /gm, "").replace(/\s+/g, " ").trim()
    .split(/(?<=\.) (?=[A-Z`\d])/);
  const DEFAULT = /(?:^Default:?|; default|^The default is) (.*?)\.?$/;
  const at = sentences.findIndex((sentence) => DEFAULT.test(sentence));
  if (at === -1) return { meaning: sentences.join(" "), byDefault: "" };
  const { index, 1: byDefault } = DEFAULT.exec(sentences[at]);
  const rest = index === 0 ? [] : [`${sentences[at].slice(0, index)}.`];
  return { meaning: sentences.toSpliced(at, 1, ...rest).join(" "), byDefault };
}

/** Returns what a comment must say if `written` is not the default `value`, and otherwise undefined. */
function expectedDefault(name, value, written) {
  if (name in FORMULAS) return FORMULAS[name].find((text) => !written.includes(text));
  const forms = UNCHECKED.includes(name) ? [] : formsOf(value);
  return forms.some((form) => beginsWith(written, form)) ? undefined : forms[0];
}

/** Returns the ways in which a comment may write a default. Returns none for objects and functions. */
function formsOf(value) {
  if (typeof value === "number") return [count(value), bytes(value)];
  if (typeof value === "string") return [`\`${value}\``];
  return typeof value === "boolean" ? [`${value}`] : [];
}
