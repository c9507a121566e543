/** All routes of ../routes.ts. test/server/openapi.test.ts holds this table against them, and against their answers. */
import type { ApiRight } from "../../gateway/options.ts";
import { BATCH_PUBLICATIONS_MAX } from "../batch.ts";
import {
  about,
  anyObject,
  type Bodies,
  DATA,
  type Fields,
  flag,
  json,
  list,
  map,
  object,
  orNull,
  ref,
  type Schema,
  text,
  time,
  whole,
  words,
} from "./notation.ts";

export interface Operation {
  readonly id: string;
  readonly summary: string;
  /** The weakest right that allows it. */
  readonly right: ApiRight | "any";
  readonly query?: Fields;
  readonly headers?: Fields;
  readonly body?: Bodies;
  readonly isBodyOptional?: true;
  /** The status of success. Default 200. */
  readonly status?: number;
  readonly answer: Bodies;
  readonly answerHeaders?: Fields;
  /** The statuses with a meaning of their own. A text describes an error; a list has a description and its bodies. */
  readonly others?: Readonly<Record<number, string | readonly [string, Bodies?]>>;
}

const answer = (fields: Fields): Bodies => json(object(fields));
const named = (name: string): Bodies => json(ref(name));
const pageOf = (name: string, item: Schema, more: Fields = {}): Bodies =>
  answer({
    [name]: list(item),
    next: about(orNull(text), "The `after` of the next page. Null on the last."),
    ...more,
  });
const undelivered = (name: string): NonNullable<Operation["others"]> =>
  Object.fromEntries([403, 404, 410, 413, 503, 504].map((status) => [
    status,
    ["Not delivered, as `outcome` says; or an error.", json({ oneOf: [ref(name), ref("Error")] })],
  ]));

const UNREACHED: Schema = about(whole, "How many nodes were not reached.");
const later = (fields: Fields): NonNullable<Operation["others"]> => ({
  202: [
    "No node that was reached has done it. The others do it when they are reached.",
    answer({ ...fields, unknown: UNREACHED }),
  ],
});
const COUNT: Schema = { ...whole, minimum: 1, maximum: 1_000 };
const PAGE: Fields = { "prefix?": text, "limit?": { ...COUNT, default: 100 }, "after?": text };
const BYTES: Bodies = { "application/octet-stream": {} };
const LINES = "application/x-ndjson";
/** Clients get text if the type is text or JSON, and otherwise bytes. */
const MESSAGE: Bodies = { "text/plain": text, "application/json": {}, ...BYTES };
const KEY: Fields = {
  "Idempotency-Key?": about(
    text,
    "Makes a retry through any node safe, where there is a history or an inbox.",
  ),
};
const CLOSE: Fields = {
  "code?": {
    ...whole,
    default: 1_000,
    description: "The close code. After 4001, the SDK does not reconnect.",
  },
  "reason?": about(text, "At most 123 bytes."),
};
const IF_MATCH: Fields = { "If-Match?": about(text, "The ETag that the key must have.") };
const ETAG: Fields = { ETag: text };
const STREAM_RESULTS = answer({ results: map(ref("StreamResult")) });
const NO_CONNECTION = { 404: "No node has the connection." };
const NO_HISTORY = { 501: "There is no history." };
const DOT_NAME: Fields = {
  "literal?": about(text, "Replaces the name `-` in the path, for the documents `.` and `..`."),
};
const NO_ACTORS = { 501: "No node has called `actors()`." };
const NO_ACTOR_TO_CHANGE = {
  404: "There is no such actor.",
  501: "No node has called `actors()`.",
};
const NO_DOCUMENTS = { 501: "No node has called `documents()`." };
const NO_NODE = { 404: "There is no such node." };

// deno-fmt-ignore
const SHARED = {
  publish: {
    right: "send", query: { "ephemeral?": about(flag, "No history or inbox keeps the message."), "userId?": about(text, "Publishes as this user. Needs the right `all`.") }, headers: KEY,
    body: MESSAGE, answer: named("Published"), others: { 409: "The key was used with other data." },
  },
  stream: {
    right: "send", body: MESSAGE,
    query: {
      "delivery?": words("chunks", "message", "framed"), "chunkSize?": whole, "totalBytes?": whole,
      "metadata?": about(text, "JSON."), "timeoutMs?": whole, "idleTimeoutMs?": whole, "stallTimeoutMs?": whole,
    },
  },
  history: {
    right: "read", answer: named("History"), others: NO_HISTORY,
    query: { "last?": COUNT, "before?": text, "after?": about(text, "Not together with `last` or `before`."), "limit?": COUNT },
  },
  erase: { right: "all", answer: named("Erased"), others: NO_HISTORY },
  leave: { right: "all", body: named("DrainOptions"), isBodyOptional: true, status: 202, answer: answer({ status: words("draining", "leaving") }) },
  undrain: { right: "all", answer: answer({ status: words("serving") }) },
} satisfies Record<string, Partial<Operation>>;

/** By tag, and then by method and path. */
// deno-fmt-ignore
export const OPERATIONS: Readonly<Record<string, Readonly<Record<string, Operation>>>> = {
  Sending: {
    "POST /channels/{name}": { id: "publish", summary: "Publish in a channel", ...SHARED.publish },
    "POST /users/{userId}": { id: "publishToUser", summary: "Send to all connections of a user", ...SHARED.publish },
    "POST /batch": {
      id: "publishBatch", summary: "Publish many messages, to channels and users", right: "send", headers: KEY,
      body: answer({ publications: { ...list(ref("Publication")), maxItems: BATCH_PUBLICATIONS_MAX } }),
      answer: answer({
        results: about(list({ oneOf: [ref("Published"), ref("Error")] }), "One for each publication, in order."),
        failed: about(whole, "How many results are errors."),
      }),
    },
    "POST /broadcast": { id: "broadcast", summary: "Send to all connections", right: "send", query: { "node?": text }, body: MESSAGE, answer: named("Published") },
    "POST /messages/{connectionId}": { id: "send", summary: "Send to a connection", right: "send", body: MESSAGE, answer: named("Delivery"), others: undelivered("Delivery") },
    "POST /messages": {
      id: "sendToMany", summary: "Send to several connections", right: "send",
      body: answer({ connectionIds: list(text), ...DATA }), answer: answer({ results: map(ref("Outcome")) }),
    },
    "PUT /streams/{connectionId}": { id: "stream", summary: "Stream to a connection", ...SHARED.stream, answer: named("StreamResult"), others: undelivered("StreamResult") },
    "PUT /streams": {
      id: "streamToMany", summary: "Stream to several connections", ...SHARED.stream, answer: STREAM_RESULTS,
      query: { "ids?": about(list(text), 'Without it, the first line of the body is `{"connectionIds": […]}`.'), ...SHARED.stream.query },
    },
    "PUT /users/{userId}": { id: "streamToUser", summary: "Stream to all connections of a user", ...SHARED.stream, answer: STREAM_RESULTS },
  },
  Connections: {
    "GET /connections": {
      id: "listConnections", summary: "List connections", right: "read",
      query: { ...PAGE, "node?": text, "tag?": about(list(text), "Each is `name:value`.") }, answer: pageOf("connections", ref("Connection")),
    },
    "GET /connections/{connectionId}": { id: "getConnection", summary: "Show a connection", right: "read", answer: named("Connection"), others: NO_CONNECTION },
    "GET /connections/{connectionId}/channels": { id: "listChannelsOfConnection", summary: "List the channels of a connection", right: "read", answer: answer({ channels: list(text) }), others: NO_CONNECTION },
    "DELETE /connections/{connectionId}": { id: "closeConnection", summary: "Close a connection", right: "all", query: CLOSE, answer: answer({ closed: flag, unknown: UNREACHED }), others: { ...later({ closed: flag }), ...NO_CONNECTION } },
    "GET /users/{userId}": {
      id: "getUser", summary: "List the connections of a user", right: "read",
      answer: answer({ userId: text, online: flag, connections: list(object({ connectionId: text, nodeId: text, connectedAt: time })), unknown: UNREACHED }),
    },
    "DELETE /users/{userId}": { id: "closeUser", summary: "Close all connections of a user", right: "all", query: CLOSE, answer: answer({ closed: about(whole, "How many."), unknown: UNREACHED }) },
    "POST /users/{userId}/reauthorize": { id: "reauthorizeUser", summary: "Ask again for all that a user has open, and end what is refused", right: "all", answer: answer({ asked: about(whole, "How many connections and documents."), unknown: UNREACHED }) },
  },
  Channels: {
    "GET /channels": { id: "listChannels", summary: "List the channels that have subscribers", right: "read", query: PAGE, answer: pageOf("channels", object({ name: text, members: whole })) },
    "GET /channels/{name}": {
      id: "getChannel", summary: "List the members of a channel", right: "read",
      answer: answer({ members: list(ref("Member")), history: orNull(object({ entries: whole, firstOffset: text, lastOffset: text })) }),
    },
    "GET /channels/{name}/live": { id: "followChannel", summary: "Follow a channel", right: "all", answer: { [LINES]: about(text, "A `Message` on each line, and an empty line each second.") } },
    "PUT /channels/{name}/members/{connectionId}": {
      id: "addMember", summary: "Subscribe a connection", right: "all", body: json(about(anyObject, "The member's `info`.")), isBodyOptional: true,
      answer: answer({ subscribed: flag }), others: NO_CONNECTION,
    },
    "DELETE /channels/{name}/members/{connectionId}": { id: "removeMember", summary: "Unsubscribe a connection", right: "all", answer: answer({ subscribed: flag, unknown: UNREACHED }), others: { ...later({ subscribed: flag }), 404: "It is not subscribed." } },
  },
  Histories: {
    "GET /channels/{name}/history": { id: "getHistory", summary: "Read a history, oldest first", ...SHARED.history },
    "GET /users/{userId}/history": { id: "getInbox", summary: "Read an inbox, oldest first", ...SHARED.history },
    "DELETE /channels/{name}/history": { id: "clearHistory", summary: "Erase a history", ...SHARED.erase },
    "DELETE /users/{userId}/history": { id: "clearInbox", summary: "Erase an inbox", ...SHARED.erase },
    "DELETE /channels/{name}/history/{offset}": { id: "deleteMessage", summary: "Erase a message of a history", ...SHARED.erase },
    "DELETE /users/{userId}/history/{offset}": { id: "deleteInboxMessage", summary: "Erase a message of an inbox", ...SHARED.erase },
    "POST /users/{userId}/erase": {
      id: "eraseUser", summary: "Erase a user's inbox, and the user's messages in all histories", right: "all",
      answer: { ...named("Erased"), [LINES]: about(text, "If accepted: lines of `{progress}`, and then `{result}` or `{error}`.") },
    },
    "GET /histories": {
      id: "listHistories", summary: "List histories and inboxes", right: "all",
      query: { ...PAGE, "kind?": words("channel", "user"), "order?": words("name", "bytes") }, answer: pageOf("histories", ref("HistorySummary")),
    },
  },
  Consumers: {
    "GET /consumers": { id: "listConsumers", summary: "List the consumers with their backlogs", right: "monitor", answer: answer({ consumers: list(ref("Consumer")) }) },
    "DELETE /consumers/{name}": { id: "removeConsumer", summary: "Delete a consumer and its backlog", right: "all", answer: answer({ removed: flag }), others: { 404: "There is no such consumer." } },
    "POST /consumers/{name}/retry": { id: "retryConsumer", summary: "End the pause after a failure", right: "all", answer: answer({ retried: flag }), others: { 404: "There is no such consumer." } },
    "POST /consumers/{name}/events/{id}/skip": { id: "skipEvent", summary: "Skip the event that fails alone", right: "all", answer: answer({ skipped: flag }), others: { 404: "The consumer has no such `failingEvent`.", 409: "The event is a `gap`." } },
  },
  Actors: {
    "GET /actors": {
      id: "listActors", summary: "List actors with their hosts", right: "read", query: { ...PAGE, "sleeping?": about(flag, "Also list those that do not run.") },
      answer: pageOf("actors", ref("Actor"), { unknown: UNREACHED }), others: NO_ACTORS,
    },
    "GET /actors/{name}": { id: "getActor", summary: "Read what is kept of the actor KIND/NAME, without starting it", right: "read", answer: named("ActorContent"), others: { 404: "Nothing is kept of it.", ...NO_ACTORS } },
    "POST /actors/{name}/repair": { id: "repairActor", summary: "Change what is kept of an actor", right: "all", body: named("ActorRepair"), answer: answer({ repaired: flag }), others: NO_ACTOR_TO_CHANGE },
    "DELETE /actors/{name}": { id: "eraseActor", summary: "Erase an actor, and close its clients", right: "all", answer: answer({ erased: flag }), others: NO_ACTOR_TO_CHANGE },
  },
  Documents: {
    "GET /documents": {
      id: "listDocuments", summary: "List the documents in the store", right: "read", query: PAGE,
      answer: pageOf("documents", object({ name: text, isOpen: flag, bytes: about(whole, "What it takes in the store.") })), others: NO_DOCUMENTS,
    },
    "GET /documents/{name}": {
      id: "getDocument", summary: "Read a document, without opening it", right: "read", query: DOT_NAME, answer: named("Document"),
      others: { 404: "Neither the store nor `onLoadDocument` has content for it.", 502: "`onLoadDocument` has failed.", ...NO_DOCUMENTS },
    },
    "GET /documents/{name}/connections": {
      id: "listDocumentConnections", summary: "List the clients that have a document open", right: "read", query: DOT_NAME, others: NO_DOCUMENTS,
      answer: answer({ connections: list(object({ connectionId: text, userId: orNull(text), nodeId: text, isReadOnly: flag })), unknown: about(whole, "How many nodes have not answered.") }),
    },
    "DELETE /documents/{name}": { id: "eraseDocument", summary: "Close a document, and erase it from the store", right: "all", query: DOT_NAME, answer: answer({ erased: flag }), others: NO_DOCUMENTS },
  },
  Data: {
    "GET /logs": { id: "listLogs", summary: "List logs", right: "read", query: PAGE, answer: pageOf("logs", object({ name: text })) },
    "GET /logs/{name}": {
      id: "getLog", summary: "Show a log and its newest entries", right: "read", query: { "last?": COUNT, "before?": text },
      answer: answer({ info: ref("LogInfo"), entries: list(object({ ...DATA, offset: text, time })) }), others: { 404: "There is no such log." },
    },
    "GET /state": { id: "listKeys", summary: "List the keys of the shared state", right: "read", query: PAGE, answer: pageOf("keys", text) },
    "GET /state/{key}": {
      id: "getValue", summary: "Read a value", right: "read", query: { "stale?": about(flag, "Read this node's copy, which needs no leader.") },
      headers: { "If-None-Match?": text }, answer: BYTES, answerHeaders: ETAG, others: { 304: ["The value still has this ETag."], 404: "There is no such key." },
    },
    "PUT /state/{key}": {
      id: "setValue", summary: "Write a value", right: "all", headers: { ...IF_MATCH, "If-None-Match?": about(words("*"), "The key must be absent.") },
      body: BYTES, answer: answer({ revision: whole }), answerHeaders: ETAG, others: { 412: "The condition does not hold." },
    },
    "DELETE /state/{key}": {
      id: "deleteValue", summary: "Delete a value", right: "all", headers: IF_MATCH, answer: answer({ revision: whole }),
      others: { 404: "There is no such key.", 412: "The condition does not hold." },
    },
    "GET /backup": { id: "backUp", summary: "Take a backup", right: "all", answer: BYTES, answerHeaders: { "flotilla-estimated-bytes": whole } },
    "PUT /backup": {
      id: "restore", summary: "Restore a backup into an empty cluster", right: "all", query: { "only?": words("state", "logs") }, body: BYTES,
      answer: answer({ createdAt: time, logs: whole, entries: whole, keys: whole, bytes: whole }), others: { 409: "The cluster has data." },
    },
  },
  Cluster: {
    "GET /cluster": { id: "getCluster", summary: "Show the nodes", right: "monitor", answer: named("Cluster") },
    "GET /overview": { id: "getOverview", summary: "Show the nodes, each with its own report", right: "monitor", answer: named("Overview") },
    "GET /stats": { id: "getStats", summary: "Show the counters of this node", right: "monitor", answer: named("Stats") },
    "GET /trace": {
      id: "trace", summary: "Show what has happened to one connection, user or channel since the last request", right: "read",
      query: { watch: about(text, "An id that you choose."), "connection?": text, "user?": text, "channel?": text }, answer: named("Trace"),
    },
    "POST /drain": { id: "drain", summary: "Move the clients of this node to the others", ...SHARED.leave },
    "DELETE /drain": { id: "undrain", summary: "Let this node take clients again", ...SHARED.undrain },
    "POST /nodes/{nodeId}/drain": { id: "drainNode", summary: "Move the clients of a node to the others", ...SHARED.leave, others: NO_NODE },
    "DELETE /nodes/{nodeId}/drain": { id: "undrainNode", summary: "Let a node take clients again", ...SHARED.undrain, others: NO_NODE },
    "DELETE /nodes/{nodeId}": { id: "removeNode", summary: "Take a node that is gone for good out of the members", right: "all", answer: answer({ removed: flag }), others: NO_NODE },
    "POST /recover": { id: "recover", summary: "Form the cluster anew after a lost majority", right: "all", answer: answer({ recovered: flag, revision: whole }) },
    "POST /shutdown": { id: "shutDown", summary: "Move the clients of this node, and stop it", ...SHARED.leave },
    "GET /openapi.json": { id: "getOpenApi", summary: "Get this document", right: "any", answer: json(anyObject) },
  },
};
