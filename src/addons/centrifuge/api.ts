/** The methods of Centrifugo's server API. Each takes a JSON object, and answers with `result` or `error`. */
import { channelAudience } from "../../delivery/channel/audiences.ts";
import { type Close, EXCEPTIONS_MAX, type Removal } from "../../delivery/bans/contract.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { ApiRight, RouteOptions } from "../../server/gateway/options.ts";
import { fromBase64 } from "../../lib/codec/base64.ts";
import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import { PAGE_BYTES_MAX } from "../../store/log/options.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { accessCheck, rightOf } from "../../server/api/access.ts";
import { readText } from "../../server/api/input.ts";
import type { HttpContext } from "../../server/upgrade.ts";
import { errorResponse } from "../../server/sockets/errors.ts";
import { failureOf, refusal } from "./codes.ts";
import { messagesIn, positionOf, readHistory, unrecoverable } from "./history.ts";
import { decodeJson, encodeJson, JSON_CODEC } from "./json.ts";
import { isJson } from "../../lib/codec/json_scanner.ts";
import { presenceOf, publicationOf, statsOf } from "./pushes.ts";
import {
  FAILURE,
  HISTORY,
  HISTORY_REQUEST,
  type HistoryRequest,
  type Kind,
  message,
  type Pairs,
  PRESENCE,
  PRESENCE_STATS,
} from "./schema.ts";

const API_BODY_BYTES_MAX = 16_777_216;
/** How many channels a broadcast, and how many commands a batch may have. */
const API_ITEMS_MAX = 10_000;

/** The fields of all methods. */
interface Params extends HistoryRequest {
  readonly channels?: readonly string[];
  readonly data?: string;
  readonly b64data?: string;
  readonly skip_history?: boolean;
  readonly idempotency_key?: string;
  readonly tags?: Pairs<string>;
  readonly user?: string;
  readonly client?: string;
  readonly whitelist?: readonly string[];
  readonly info?: string;
  readonly disconnect?: { readonly code?: number; readonly reason?: string };
  /** What gocent, the library for Go, calls `whitelist` and `disconnect`. */
  readonly ClientWhitelist?: Params["whitelist"];
  readonly Disconnect?: Params["disconnect"];
}

/** JSON needs no field numbers. */
function named(kinds: Readonly<Record<string, Kind>>): ReturnType<typeof message> {
  return message(Object.fromEntries(Object.entries(kinds).map(([name, kind]) => [name, [0, kind]])));
}

const DISCONNECT = named({ code: "uint", reason: "text" });
const PARAMS = named({
  ...Object.fromEntries([...HISTORY_REQUEST.of.byName].map(([name, { kind }]) => [name, kind])),
  channels: { list: "text" },
  data: "payload",
  b64data: "text",
  skip_history: "bool",
  idempotency_key: "text",
  tags: { map: "text" },
  user: "text",
  client: "text",
  whitelist: { list: "text" },
  info: "payload",
  disconnect: DISCONNECT,
  ClientWhitelist: { list: "text" },
  Disconnect: DISCONNECT,
});
const NOTHING = named({}), POSITION = named({ offset: "uint", epoch: "text" });

interface Method {
  readonly right: ApiRight;
  readonly result: Kind;
  call(cluster: ClusterManager, params: Params): Promise<object | undefined>;
}

const METHODS: Readonly<Record<string, Method>> = {
  publish: { right: "send", result: POSITION, call: publish },
  broadcast: {
    right: "send",
    result: named({ responses: { list: named({ result: POSITION, error: FAILURE }) } }),
    call: async (cluster, params) => ({
      responses: await Promise.all(
        few("channels", params.channels).map((channel) =>
          settled("result", publish(cluster, { ...params, channel }))
        ),
      ),
    }),
  },
  presence: {
    right: "read",
    result: PRESENCE,
    call: async ({ node }, { channel = "" }) =>
      presenceOf(await node.channels.memberLists.connected(channel)).presence,
  },
  presence_stats: {
    right: "read",
    result: PRESENCE_STATS,
    call: async ({ node }, { channel = "" }) =>
      statsOf(await node.channels.memberLists.connected(channel)).presence_stats,
  },
  history: { right: "read", result: HISTORY, call: history },
  history_remove: {
    right: "all",
    result: NOTHING,
    call: (cluster, { channel = "" }) => cluster.channel(channel).clearHistory(),
  },
  subscribe: {
    right: "all",
    result: NOTHING,
    call(cluster, params) {
      const channel = cluster.channel(params.channel ?? ""),
        info: unknown = JSON.parse(params.info ?? "null") ?? undefined;
      return forConnections(cluster, params, (id) => channel.add(id, { info }));
    },
  },
  unsubscribe: {
    right: "all",
    result: NOTHING,
    call(cluster, params) {
      const channel = cluster.channel(params.channel ?? "");
      return ban(cluster, params, { channel: channel.name }, (id) => channel.remove(id));
    },
  },
  disconnect: { right: "all", result: NOTHING, call: disconnect },
};

const eachMethod = (kindOf: (method: Method) => Kind): Record<string, Kind> =>
  Object.fromEntries(Object.entries(METHODS).map(([name, method]) => [name, kindOf(method)]));
const BATCH = named({ commands: { list: { map: PARAMS } }, parallel: "bool" }).of;
const NAMED_COMMAND = named({ method: "text", params: PARAMS }).of;
const REPLIES =
  named({ replies: { list: named({ ...eachMethod(({ result }) => result), error: FAILURE }) } }).of;

/** Returns the handler of `POST <apiPath>/:method`. It takes the tokens of the HTTP API as keys. */
export function apiRoute(
  cluster: ClusterManager,
  options: RouteOptions,
): (c: HttpContext, name: string) => Promise<Response> {
  const refusalOf = accessCheck(cluster.node, options, () => true, keyOf);
  return async (c, name) => {
    const denied = refusalOf(c);
    if (denied !== undefined) return denied;
    if (methodOf(name) === undefined && name !== "batch" && name !== "") {
      return errorResponse(404, "not-found", unknown(name).message);
    }
    const body = await readText(c.req.raw, API_BODY_BYTES_MAX, cluster.node.clock);
    if (body instanceof Response) return body;
    const call = async (name: string, params: Params): Promise<object> => {
      const method = methodOf(name), right = rightOf(c);
      if (method === undefined) throw unknown(name);
      if (right === "all" || right === method.right) return await method.call(cluster, params) ?? {};
      throw new FlotillaError(
        "unauthorized",
        `this key may only ${right}: use one with more rights for ${name}`,
      );
    };
    const answer = async (name: string, params: Params): Promise<string> => {
      const reply = named({ result: methodOf(name)?.result ?? NOTHING, error: FAILURE }).of;
      return encodeJson(await settled("result", call(name, params)), reply);
    };
    const json = name === "batch"
      ? encodeJson({ replies: await batch(decodeJson(body, BATCH), call) }, REPLIES)
      : await (name === "" ? answerLines(body, answer) : answer(name, decodeJson(body, PARAMS.of)));
    return new Response(json, { headers: { "content-type": "application/json" } });
  };
}

/** Without a method in the path, the body is one command that names its own, or has one in each line. */
async function answerLines(
  body: string,
  answer: (name: string, params: Params) => Promise<string>,
): Promise<string> {
  const commands = (isJson(body) ? [body] : JSON_CODEC.split(body))
    .map((line): { method?: string; params?: Params } => decodeJson(line, NAMED_COMMAND));
  const replies: string[] = [];
  for (const { method = "", params = {} } of few("the body", commands)) {
    replies.push(await answer(method, params));
  }
  return replies.join("\n");
}

function keyOf({ req }: HttpContext): string | undefined {
  return req.header("x-api-key") ??
    /^(?:apikey|bearer) +(\S+) *$/i.exec(req.header("authorization") ?? "")?.[1];
}

function methodOf(name: string): Method | undefined {
  return Object.hasOwn(METHODS, name) ? METHODS[name] : undefined;
}

function unknown(name: string): FlotillaError {
  return refusal(
    "methodNotFound",
    `there is no method ${shown(name)}; there are ${Object.keys(METHODS).join(", ")} and batch`,
  );
}

async function batch(
  { commands, parallel }: { readonly commands?: readonly Pairs<Params>[]; readonly parallel?: boolean },
  call: (name: string, params: Params) => Promise<object>,
): Promise<object[]> {
  const replies: Promise<object>[] = [];
  let settledCount = 0;
  for (const [[name, params] = ["", {}]] of few("commands", commands)) {
    // Publications keep their order without waiting for each other.
    const isAfterOthers = parallel !== true && name !== "publish" && name !== "broadcast";
    if (isAfterOthers) await Promise.all(replies.slice(settledCount));
    replies.push(settled(name, call(name, params)));
    if (isAfterOthers) await replies[(settledCount = replies.length) - 1];
  }
  return await Promise.all(replies);
}

function settled(name: string, call: Promise<object>): Promise<object> {
  return call.then((result) => ({ [name]: result }), (thrown) => ({ error: failureOf(thrown) }));
}

function few<Item>(name: string, items: readonly Item[] = []): readonly Item[] {
  if (items.length > 0 && items.length <= API_ITEMS_MAX) return items;
  throw new FlotillaError(
    "malformed",
    `${name} must have 1 to ${API_ITEMS_MAX} entries, not ${items.length}`,
  );
}

async function publish(cluster: ClusterManager, params: Params): Promise<object> {
  const { channel = "", b64data = "", skip_history: ephemeral, idempotency_key: key, tags = [] } = params;
  const data = b64data === "" ? params.data : fromBase64(b64data);
  if (data === undefined) {
    throw new FlotillaError("malformed", "a publication needs data, or b64data in base64");
  }
  if (tags.length > 0) throw new FlotillaError("unsupported", "cannot publish with tags: put them into data");
  const { offset } = await cluster.channel(channel).publish(data, { ephemeral, messageId: key || undefined });
  return offset === undefined ? {} : positionOf(offset);
}

async function history(cluster: ClusterManager, params: Params): Promise<object> {
  const { name } = cluster.channel(params.channel ?? ""), { histories } = cluster.node.channels;
  const page = await readHistory(histories, channelAudience(name), params, PAGE_BYTES_MAX);
  if (page === undefined) throw unrecoverable(name);
  return { publications: messagesIn(page.entries).map(publicationOf), ...positionOf(page.tail) };
}

/** Without a code, the clients of all protocols stay away. */
async function disconnect(cluster: ClusterManager, params: Params): Promise<object | undefined> {
  const { user = "", client = "", whitelist = params.ClientWhitelist ?? [], disconnect = params.Disconnect } =
    params;
  const code = disconnect?.code || CLOSE.normal, reason = disconnect?.reason ?? "";
  if (client === "" && whitelist.length === 0) return void await cluster.user(user).close(code, reason);
  return await ban(
    cluster,
    { user, client, whitelist },
    { code, reason },
    (id) => cluster.closeConnection(id, code, reason),
  );
}

/** Like `forConnections()`. The list of a user's connections lacks those of unreached nodes, so these get a ban. */
async function ban(
  cluster: ClusterManager,
  params: Params,
  effect: Close | Removal,
  act: (connectionId: string) => Promise<unknown>,
): Promise<undefined> {
  const { user = "", client = "", whitelist = [] } = params;
  if (client === "" && whitelist.length <= EXCEPTIONS_MAX) {
    await cluster.node.bans.ofUser(cluster.user(user).userId, effect, whitelist);
  } else if (client !== "" && user !== "" && (await cluster.user(user).connections()).unknown > 0) {
    return await forConnections(cluster, { ...params, user: "" }, act);
  }
  return await forConnections(cluster, params, act);
}

async function forConnections(
  cluster: ClusterManager,
  { user = "", client = "", whitelist = [] }: Params,
  act: (connectionId: string) => Promise<unknown>,
): Promise<undefined> {
  const all = user === "" && client !== ""
    ? [client]
    : (await cluster.user(user).connections()).map((each) => each.connectionId);
  const chosen = all.filter((id) => (client === "" || id === client) && !whitelist.includes(id));
  await Promise.all(chosen.map((id) =>
    act(id).catch((thrown) => {
      // The connection has closed meanwhile.
      if (!hasCode(thrown, "not-found")) throw thrown;
    })
  ));
}
