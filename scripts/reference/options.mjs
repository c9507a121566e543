/** Makes the page of options from the doc comments of the public types, and checks the defaults that they name. */
import { API, SymbolFlags } from "typescript/unstable/sync";
import { CONNECT_DEFAULTS } from "../../src/client/contract.ts";
import { resolveOptions } from "../../src/cluster/options.ts";
import { ACCOUNTS } from "../../src/load/ledger.ts";
import { resolveLimits } from "../../src/sockets/limits.ts";
import { root } from "../install.mjs";
import { beginsWith, bytes, constant, count, table } from "./code.mjs";
import { SUBSCRIPTIONS_DEFAULT } from "./limits.mjs";

const cluster = resolveOptions({ nodeId: "a" });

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

/** Each section has a heading, the types whose options it lists, and the defaults that the code uses for them. */
const SECTIONS = [
  ["`createCluster`", ["ClusterOptions"], cluster],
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

/** Calls `use` with a function that lists the properties of an exported type, and with the type checker. */
export function withPublicTypes(use) {
  const api = new API({ cwd: root });
  try {
    const [{ checker, program }] = api.updateSnapshot({ openProject: `${root}/tsconfig.json` }).getProjects();
    const exported = [
      "mod.ts",
      "src/jwt/mod.ts",
      "src/backend/mod.ts",
      "src/ai/mod.ts",
      "src/ai/react/mod.ts",
    ].flatMap((file) =>
      checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(`${root}/${file}`)))
    );
    const propertiesOf = (type) => {
      const symbol = exported.find(({ name }) => name === type);
      if (symbol === undefined) throw new Error(`the package does not export ${type}`);
      const declared = symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
      return checker.getPropertiesOfType(checker.getDeclaredTypeOfSymbol(declared))
        .filter((property) => !property.getJsDocTags(checker).some(({ name }) => name === "deprecated"));
    };
    return use(propertiesOf, checker);
  } finally {
    api.close();
  }
}

/** Returns the page, and adds to `problems` each comment that is missing or names a wrong default. */
export function optionsPage(problems) {
  return withPublicTypes((propertiesOf, checker) => {
    const sections = SECTIONS.map(([heading, types, defaults]) => {
      const rows = new Map();
      for (const property of types.flatMap(propertiesOf)) {
        const { name } = property;
        if (rows.has(name) || name === "signal") continue;
        const { meaning, byDefault } = partsOf(property.getDocumentationComment(checker));
        if (meaning === "") problems.push(`${name} of ${types[0]} has no doc comment`);
        const expected = expectedDefault(name, defaults[name], byDefault);
        if (expected !== undefined) {
          problems.push(
            `the doc comment of ${name} has the default "${byDefault}", but the code has ${expected}`,
          );
        }
        rows.set(name, [`\`${name}\``, meaning, byDefault]);
      }
      return `## ${heading}\n\n${
        table(["option", "meaning", "default"], [...rows.keys()].sort().map((name) => rows.get(name)))
      }`;
    });
    return `# Options

This page has the beginning of each option's doc comment; your editor shows the rest. \`attach\` and \`flotillaRoutes\`
take the options of \`serve\` that are not about listening, and only \`attach\` has \`apiPath\`. Most calls that wait also take a
\`signal\` that aborts them.

${sections.join("\n\n")}
`;
  });
}

/** Returns the first sentence of a comment, with those that explain a value ("`drop`: …"), and its default. */
export function partsOf(comment) {
  const sentences = comment.replace(/:\n- [^]*?\n\n/, ". ").replace(/\s+/g, " ").trim().split(
    /(?<=\.) (?=[A-Z`\d])/,
  );
  const meaning = sentences.filter((sentence, index) => index === 0 || /^`\w+`: /.test(sentence)).join(" ");
  const byDefault = sentences.map((sentence) =>
    /(?:^Default:?|; default|^The default is) (.*?)\.?$/.exec(sentence)?.[1]
  );
  return { meaning, byDefault: byDefault.find((text) => text !== undefined) ?? "" };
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
