/**
 * Reads the flags and environment variables of `flotilla serve` and `examples/node.ts`. A single table defines the flags, the
 * variables and the text of `--help`.
 */
import type { TransportName } from "../mod.ts";
import { shown } from "../src/lib/errors.ts";
import { VERSION } from "../src/lib/version.ts";
import { cleanValue, isPlaceholder, type Warn } from "./node_values.ts";

/** How many messages each channel keeps whose name matches `pattern`. */
export interface HistorySetting {
  readonly pattern: string;
  readonly entries: number;
}

/** The settings of a node. Those that were not given are undefined. */
export interface NodeSettings {
  readonly config?: string;
  readonly check?: boolean;
  readonly engine?: string;
  readonly raft?: boolean;
  readonly id?: string;
  readonly host?: string;
  readonly port?: number;
  readonly clusterPort?: number;
  readonly nodes?: readonly string[];
  readonly transport?: TransportName;
  readonly channel?: string;
  readonly clusterName?: string;
  readonly secret?: readonly string[];
  readonly redis?: string;
  readonly redisReplicas?: number;
  readonly adoptStore?: boolean;
  readonly rabbitmq?: string;
  readonly dataDir?: string;
  readonly allowInMemory?: boolean;
  readonly history?: readonly HistorySetting[];
  readonly presence?: readonly string[];
  readonly inbox?: number;
  readonly logs?: string;
  readonly clientLogs?: boolean;
  readonly httpClients?: boolean;
  readonly centrifuge?: boolean;
  readonly pushJoinLeave?: readonly string[];
  readonly jwtSecret?: string;
  readonly jwtPublicKey?: string;
  readonly jwksUrl?: string;
  readonly jwtIssuer?: string;
  readonly jwtAudience?: string | false;
  readonly allowAnonymous?: boolean;
  readonly webhookUrl?: string;
  readonly webhookSecret?: readonly string[];
  readonly webhookEvents?: readonly string[];
  readonly webhookChannels?: readonly string[];
  readonly webhookSkipAfterMs?: number;
  readonly backendUrl?: string;
  readonly backendSecret?: readonly string[];
  readonly backendCalls?: readonly string[];
  readonly backendHeaders?: readonly string[];
  readonly outbox?: string;
  readonly origins?: readonly string[];
  readonly nodeUrl?: string;
  readonly publicUrl?: string;
  readonly trustProxy?: readonly string[] | number;
  readonly compress?: boolean;
  readonly apiToken?: string;
  readonly monitorToken?: string;
  readonly readToken?: string;
  readonly sendToken?: string;
  readonly bootstrapExpect?: number;
  readonly witness?: string;
  readonly electionTimeoutMs?: number;
  readonly heartbeatMs?: number;
  readonly noticeMs?: number;
  readonly rebalance?: boolean;
  readonly dev?: boolean;
}

export type ParsedFlags =
  | { readonly kind: "run"; readonly settings: NodeSettings }
  | { readonly kind: "help"; readonly text: string }
  /** `message` is one line that names the flag or variable and says what is wrong with it. */
  | { readonly kind: "wrong"; readonly message: string };

/** The type of a flag's value, with its parser. */
interface Kind<Value> {
  readonly placeholder: string;
  /** The text that follows "--flag must be" in error messages. */
  readonly must: string;
  /** Parses the value of a flag. Returns undefined if `text` is invalid. */
  read(text: string): Value | undefined;
}

interface Flag<Name extends keyof NodeSettings> {
  readonly name: Name;
  readonly kind: Kind<Exclude<NodeSettings[Name], undefined>>;
  readonly help: string;
  /** A fallback environment variable, read when the flag's own variable is not set. */
  readonly alsoEnv?: string;
}

const text: Kind<string> = {
  placeholder: "TEXT",
  must: "text that is not empty",
  read: (value) => value || undefined,
};
/** Text in which whitespace has no meaning. An `.env` file from Windows ends each value with a carriage return. */
const word: Kind<string> = { ...text, read: (value) => text.read(value.trim()) };
const url: Kind<string> = { ...word, placeholder: "URL" };
const port: Kind<number> = { placeholder: "PORT", must: "a port from 0 to 65535", read: whole(0, 65_535) };
const count: Kind<number> = {
  placeholder: "N",
  must: "a whole number from 1 to 1000",
  read: whole(1, 1_000),
};
const milliseconds: Kind<number> = {
  placeholder: "MS",
  must: "a whole number of milliseconds from 1 to 600000",
  read: whole(1, 600_000),
};
const list: Kind<readonly string[]> = {
  placeholder: "LIST",
  must: "entries separated by commas",
  read: (value) => value.split(",").map((entry) => entry.trim()).filter((entry) => entry !== ""),
};
const proxies: Kind<readonly string[] | number> = {
  ...list,
  read: (value) => count.read(value) ?? list.read(value),
};
const histories: Kind<readonly HistorySetting[]> = {
  placeholder: "PATTERN=ENTRIES",
  must: "a pattern and a number of messages above 0, such as room:*=1000",
  read(value) {
    const settings = (list.read(value) ?? []).map(readHistory);
    return settings.length > 0 && settings.every((each) => each !== undefined) ? settings : undefined;
  },
};
const TRANSPORTS: readonly TransportName[] = ["ws", "redis", "rabbitmq", "hybrid"];
const transport: Kind<TransportName> = {
  placeholder: "NAME",
  must: "ws, redis, rabbitmq or hybrid",
  read: (value) => TRANSPORTS.find((name) => name === value.trim().toLowerCase()),
};
/** A boolean flag. Its value is optional on the command line: `--flag` means `--flag=true`. */
const onOff: Kind<boolean> = {
  placeholder: "",
  must: "true or false",
  read: (value) =>
    /^(true|yes|on|1)$/i.test(value.trim())
      ? true
      : /^(false|no|off|0)$/i.test(value.trim())
      ? false
      : undefined,
};

const FLAGS: readonly { readonly [Name in keyof Required<NodeSettings>]: Flag<Name> }[keyof NodeSettings][] =
  [
    {
      name: "config",
      kind: { ...word, placeholder: "FILE" },
      help: "JSON file with any options; flags and variables win over it",
    },
    { name: "check", kind: onOff, help: "check the settings, print them without secrets, and exit" },
    {
      name: "engine",
      kind: url,
      help: "Redis that keeps all data and connects the nodes: redis://host:port",
    },
    { name: "raft", kind: onOff, help: "with --engine: the nodes keep the shared state, and not Redis" },
    {
      name: "id",
      kind: text,
      help: "id of this node (default: the one that --data-dir remembers, or random)",
    },
    { name: "host", kind: word, help: "address to listen on (default: 127.0.0.1)" },
    {
      name: "port",
      kind: port,
      help: "port to listen on; 0 for any free port (default: 8080)",
      alsoEnv: "PORT",
    },
    { name: "clusterPort", kind: port, help: "port only for other nodes (default: they share --port)" },
    {
      name: "nodes",
      kind: list,
      help: "list of other nodes: ws://host:port[/id], id@host:port; with a broker: id",
    },
    {
      name: "transport",
      kind: transport,
      help: "how nodes reach each other: ws, redis, rabbitmq or hybrid (default: ws)",
    },
    {
      name: "channel",
      kind: word,
      help: "URL path at which nodes connect to each other (default: /cluster)",
    },
    {
      name: "clusterName",
      kind: text,
      help: "name of the cluster; nodes join only their own (default: flotilla)",
    },
    {
      name: "secret",
      kind: list,
      help: "shared secret of all nodes; to change it: the one to use, and one to accept",
    },
    { name: "redis", kind: url, help: "Redis server: redis://, rediss:// or https://:TOKEN@host" },
    {
      name: "redisReplicas",
      kind: { ...count, must: "a whole number from 0 to 100", read: whole(0, 100) },
      help: "replicas that must have each write (default: 1, if one works)",
    },
    { name: "adoptStore", kind: onOff, help: "once, after a lost secret: take over the data in Redis" },
    {
      name: "rabbitmq",
      kind: url,
      help: "RabbitMQ server: amqp:// or amqps://; or a relay to it: ws:// or wss://",
    },
    {
      name: "dataDir",
      kind: text,
      help: "folder for the replicated state and the logs (default: none)",
    },
    { name: "allowInMemory", kind: onOff, help: "without a store: keep data only in memory" },
    {
      name: "history",
      kind: histories,
      help: "messages that channels keep, such as 'room:*=1000'; repeatable",
    },
    {
      name: "presence",
      kind: list,
      help: "channels whose members see who joins and leaves, such as 'room:*'",
    },
    { name: "inbox", kind: count, help: "messages that are kept for each user (default: none)" },
    { name: "clientLogs", kind: onOff, help: "let clients use the logs that their token lists" },
    { name: "httpClients", kind: onOff, help: "serve clients without WebSockets, and /events" },
    {
      name: "centrifuge",
      kind: onOff,
      help: "serve Centrifugo's SDKs and API; implies --http-clients",
    },
    {
      name: "pushJoinLeave",
      kind: list,
      help: "where these SDKs get join and leave events unasked",
    },
    { name: "jwtSecret", kind: text, help: "clients need a JSON Web Token that is signed with this secret" },
    { name: "jwtPublicKey", kind: text, help: "the same, with a public key as PEM or JWK" },
    { name: "jwksUrl", kind: url, help: "the same, with the keys of this key server; needs --jwt-audience" },
    { name: "jwtIssuer", kind: word, help: "what the claim iss must be" },
    {
      name: "jwtAudience",
      kind: { ...word, read: (value) => value.trim() !== "false" && word.read(value) },
      help: "what the claim aud must contain; false: the keys sign for no other app",
    },
    {
      name: "allowAnonymous",
      kind: onOff,
      help: "admit everybody; with a key for tokens: also tokens without sub",
    },
    { name: "webhookUrl", kind: url, help: "where events are posted" },
    {
      name: "webhookSecret",
      kind: list,
      help: "signs them: whsec_$(openssl rand -base64 32); to change it: both",
    },
    {
      name: "webhookEvents",
      kind: list,
      help: "message, deleted, online, offline, join, leave, occupied, vacated",
    },
    {
      name: "webhookChannels",
      kind: list,
      help: "channels whose events are posted, such as 'room:*' (default: all)",
    },
    {
      name: "webhookSkipAfterMs",
      kind: milliseconds,
      help: "skip an event that has been refused for so long",
    },
    { name: "backendUrl", kind: url, help: "where the backend is asked what clients may do" },
    { name: "backendSecret", kind: list, help: "signs these calls, like --webhook-secret" },
    { name: "backendCalls", kind: list, help: "authenticate, authorize, publish, message, request" },
    { name: "backendHeaders", kind: list, help: "headers of clients that authenticate gets, such as cookie" },
    { name: "outbox", kind: url, help: "PostgreSQL whose outbox is published: postgres://; needs pg" },
    { name: "origins", kind: list, help: "web pages that may connect, such as https://example.com; or '*'" },
    { name: "logs", kind: url, help: "Redis server for logs and history: redis:// (default: the nodes)" },
    {
      name: "nodeUrl",
      kind: url,
      help: "URL at which other nodes reach this one (default: from its host name)",
    },
    {
      name: "publicUrl",
      kind: url,
      help: "URL at which clients reach this node or its balancer: wss://host",
    },
    {
      name: "trustProxy",
      kind: proxies,
      help: "addresses or number of the proxies whose X-Forwarded-For is trusted",
    },
    { name: "compress", kind: onOff, help: "compress the messages to clients (permessage-deflate)" },
    {
      name: "apiToken",
      kind: word,
      help: "bearer token for /api (default: random, printed at the start)",
    },
    { name: "monitorToken", kind: word, help: "bearer token that sees no content, for Prometheus" },
    {
      name: "readToken",
      kind: word,
      help: "bearer token that may only read, also histories and inboxes",
    },
    { name: "sendToken", kind: word, help: "bearer token that may only send, for backends" },
    {
      name: "bootstrapExpect",
      kind: count,
      help: "how many nodes must find each other before they form a new cluster",
    },
    {
      name: "witness",
      kind: text,
      help: "third voter for two nodes: the id of a witness, or redis://host:port",
    },
    {
      name: "electionTimeoutMs",
      kind: milliseconds,
      help: "time without a leader before an election starts (default: 500)",
    },
    {
      name: "heartbeatMs",
      kind: milliseconds,
      help: "time between two heartbeats of the leader (default: 100)",
    },
    {
      name: "noticeMs",
      kind: milliseconds,
      help: "how long /readyz answers 503 before clients move away (default: none)",
    },
    {
      name: "rebalance",
      kind: onOff,
      help: "move some clients to another node when it starts and has fewer",
    },
    {
      name: "dev",
      kind: onOff,
      help: "for development on this machine: needs no secret, no token and no login",
    },
  ];

export const FLAG_NAMES: readonly string[] = FLAGS.map(({ name }) => flagOf(name));
export const VARIABLE_NAMES: readonly string[] = FLAGS.map(({ name }) => variableOf(name));

/**
 * The settings that keep quotes and comments. Running nodes, backends or files may know the value with them, so that
 * cleaning it would cut this node off.
 */
const VERBATIM: readonly (keyof NodeSettings)[] = [
  "id",
  "clusterName",
  "secret",
  "dataDir",
  "witness",
  "jwtSecret",
  "apiToken",
  "monitorToken",
  "readToken",
  "sendToken",
];

/** If an empty variable counted as unset for these, the node would let strangers in. */
const OF_SIGN_IN: readonly string[] = [
  "jwtSecret",
  "jwtPublicKey",
  "jwksUrl",
  "jwtIssuer",
  "jwtAudience",
  "backendUrl",
  "backendSecret",
];

const PLACEHOLDER_REMEDY =
  "is a placeholder that nothing has replaced, which anybody could guess: write the value itself";

/**
 * Parses the command line. A flag that is not given falls back to its environment variable. An empty variable
 * counts as unset, unless it is for signing clients in.
 */
export function parseFlags(
  args: readonly string[],
  env: (name: string) => string | undefined,
  warn: Warn = () => {},
): ParsedFlags {
  const said = new Map<string, unknown>();
  let previous = "";
  for (let index = 0; index < args.length; index++) {
    const arg = args[index] ?? "";
    if (arg === "--help" || arg === "-h") return { kind: "help", text: helpText() };
    if (arg === "--version") return { kind: "help", text: VERSION };
    const [, written = "", inline] = /^(--[^=]*)(?:=(.*))?$/s.exec(arg) ?? [];
    const flag = FLAGS.find(({ name }) => flagOf(name) === written);
    if (written === "" && previous !== "") {
      // Does not show the argument, which may be the rest of a secret.
      const remedy = `write ${previous}=VALUE, and quote a value that has spaces`;
      return wrong(`the argument after ${previous} is no flag and belongs to none: ${remedy}`);
    }
    if (/\s/.test(written)) {
      const [name] = written.split(/\s/);
      return wrong(
        `${shown(name)} and its value have arrived as one argument: join them with = instead of a space`,
      );
    }
    if (flag === undefined) return wrong(`there is no flag ${shown(written || arg)} (see --help)`);
    previous = written;
    let value = inline;
    if (value === undefined && flag.kind === onOff) value = "true";
    else if (value === undefined) {
      value = args[++index];
      if (value === undefined || value.startsWith("--")) {
        return wrong(`${written} needs a value: ${flag.kind.must}`);
      }
    }
    if (isGuessable(flag.name, value)) return wrong(`${written} ${PLACEHOLDER_REMEDY}`);
    const read = flag.kind.read(cleanValue(written, value, VERBATIM.includes(flag.name), warn));
    if (read === undefined) {
      return wrong(`${written} must be ${flag.kind.must}, not ${shown(value)}`);
    }
    const earlier = said.get(flag.name);
    // A second list adds to the first, except that a second secret replaces the first.
    const adds = Array.isArray(earlier) && Array.isArray(read) && !/secret$/i.test(flag.name);
    said.set(flag.name, adds ? [...earlier, ...read] : read);
  }
  const empty: { name: string; variable: string }[] = [];
  for (const flag of FLAGS) {
    if (said.has(flag.name)) continue;
    for (const variable of [variableOf(flag.name), flag.alsoEnv ?? ""]) {
      const value = variable === ""
        ? ""
        : cleanValue(variable, env(variable) ?? "", VERBATIM.includes(flag.name), warn);
      if (value.trim() === "" && OF_SIGN_IN.includes(flag.name) && env(variable) !== undefined) {
        empty.push({ name: flag.name, variable });
      }
      if (value.trim() === "") continue;
      if (isGuessable(flag.name, value)) return wrong(`${variable} ${PLACEHOLDER_REMEDY}`);
      const read = flag.kind.read(value);
      if (read === undefined) {
        return wrong(`${variable} must be ${flag.kind.must}, not ${shown(value)}`);
      }
      said.set(flag.name, read);
      break;
    }
  }
  // A backend that signs clients in needs no key.
  const asksBackend =
    (said.get("backendCalls") as readonly string[] | undefined)?.includes("authenticate") === true;
  const lacking = empty.find(({ name }) => !asksBackend || name.startsWith("backend"));
  if (lacking !== undefined) {
    return wrong(`${lacking.variable} is empty: give it a value, or remove the variable`);
  }
  return { kind: "run", settings: Object.fromEntries(said) };
}

/** `clusterName` → `--cluster-name` */
export function flagOf(name: string): string {
  return `--${name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** `clusterName` → `FLOTILLA_CLUSTER_NAME` */
export function variableOf(name: string): string {
  return `FLOTILLA_${name.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase()}`;
}

function helpText(): string {
  const rows = FLAGS.map(({ name, kind, help, alsoEnv }) => ({
    left: `  ${flagOf(name)} ${kind.placeholder}`.trimEnd(),
    right: `${help} [${[variableOf(name), ...alsoEnv === undefined ? [] : [alsoEnv]].join(", ")}]`,
  }));
  const width = Math.max(...rows.map(({ left }) => left.length)) + 2;
  const table = [...rows, { left: "  --version", right: "print the version" }, {
    left: "  --help",
    right: "print this help",
  }].map(({ left, right }) => left.padEnd(width) + right);
  return [
    "Runs one node of a Flotilla cluster. Each flag can also be set by the environment variable in brackets.",
    "",
    ...table,
  ].join("\n");
}

function isGuessable(name: string, value: string): boolean {
  return /(secret|token)$/i.test(name) && value.split(",").some(isPlaceholder);
}

function readHistory(text: string): HistorySetting | undefined {
  const [, pattern, number = ""] = /^(.*\S)\s*=(.*)$/.exec(text) ?? [];
  const entries = whole(1, Infinity)(number);
  return pattern === undefined || entries === undefined ? undefined : { pattern, entries };
}

function whole(min: number, max: number): (text: string) => number | undefined {
  return (value) => {
    const number = /^\d{1,9}$/.test(value.trim()) ? Number(value) : NaN;
    return number >= min && number <= max ? number : undefined;
  };
}

function wrong(message: string): ParsedFlags {
  return { kind: "wrong", message };
}
