/** The named schemas of the API's bodies. */
import { STATUS_OF_OUTCOME } from "../../sockets/errors.ts";
import {
  about,
  anyObject,
  anything,
  base64,
  DATA,
  type Fields,
  flag,
  list,
  map,
  number,
  object,
  orNull,
  ref,
  text,
  time,
  whole,
  words,
} from "./notation.ts";

export const EVENT_TYPES: readonly string[] = [
  "message",
  "deleted",
  "online",
  "offline",
  "join",
  "leave",
  "occupied",
  "vacated",
];

const NODE: Fields = {
  nodeId: text,
  status: words("up", "suspect", "down"),
  latencyMs: orNull(number),
  quality: number,
  connections: whole,
  publicUrl: orNull(text),
  draining: flag,
};

// deno-fmt-ignore
export const SCHEMAS: Fields = {
  Error: object({ error: object({ code: about(text, "For programs, such as `not-found`."), "reason?": about(text, "Tells some errors with the same code apart, such as `restoring`."), message: text }) }),
  Outcome: words(...Object.keys(STATUS_OF_OUTCOME)),
  Delivery: object({ delivered: flag, outcome: ref("Outcome"), nodeId: orNull(text) }),
  StreamResult: object({ delivered: flag, outcome: ref("Outcome"), bytes: whole, chunks: whole, ms: whole, "reason?": text }),
  Publication: about(object({
    "channel?": text, "userId?": text, ...DATA,
    "data?": about(anything, "Any JSON value but null. Clients get it as JSON text."),
    "messageId?": about(text, "A history keeps the message once, however often it is sent."),
    "ephemeral?": flag,
  }), "Has `channel` or `userId`, and one of `text`, `base64` and `data`. Beside `channel`, `userId` is the sender, which needs the right `all`."),
  Published: object({
    connections: about(whole, "How many got the message. Does not count those that fetch it from a history."),
    unknown: about(whole, "How many nodes have not confirmed it."),
    "offset?": about(text, "Its position in the history, if there is one."),
  }),
  Message: object({ ...DATA, connectionId: orNull(text), userId: orNull(text), time, "offset?": text, "position?": about(text, "In a page of a history: the `after` that goes on behind this message."), "ephemeral?": flag }),
  History: object({
    messages: list(ref("Message")),
    "recovered?": about(flag, "With `after`: whether no message is missing."),
    "offset?": about(text, "With `after`: the next `after`."),
    "more?": flag,
  }),
  HistorySummary: object({ kind: words("channel", "user"), name: text, entries: whole, bytes: whole, writtenAt: time, cursor: text }),
  Erased: object({ messages: whole, withinMs: whole, absentMembers: list(text), filesSetAside: list(object({ nodeId: text, path: text })) }),
  Connection: object({ connectionId: text, nodeId: text, userId: orNull(text), endpoint: text, remoteAddress: orNull(text), connectedAt: time }),
  Member: object({ connectionId: text, userId: orNull(text), info: anything, nodeId: text, joinedAt: time, "state?": anything, "updatedAt?": time }),
  EventSummary: about(object({
    id: text, "type?": words(...EVENT_TYPES, "gap"), "channel?": orNull(text), "userId?": orNull(text), "offset?": orNull(text),
    "bytes?": about(whole, "The size of its data."),
  }), "Names an event without its data. The right `monitor` gets only the id."),
  Consumer: object({
    name: text,
    events: list(words(...EVENT_TYPES)),
    channels: about(orNull(list(text)), "Patterns. Null for all channels."),
    nodeId: about(orNull(text), "The node that handles the events."),
    failure: about(orNull(text), "Why the handler has last failed. Null if its latest call has succeeded."),
    failingEvent: about(orNull(ref("EventSummary")), "The event of that call, if it had only one."),
    backlog: object({ events: whole, bytes: whole, bytesMax: whole, ageMs: number, dropped: whole }),
  }),
  Actor: about(object({
    name: about(text, "Its kind, a slash and its name."), nodeId: about(orNull(text), "Its host. Null while it sleeps."), "connections?": whole,
    bytes: about(whole, "About the size of its storage, with the records of its connections. With `sleeping`, what it takes in the store."),
    "alarm?": orNull(time), "version?": about(whole, "Only with `sleeping`."),
  }), "Only an actor whose host has answered has `connections` and `alarm`."),
  ActorContent: object({
    name: text, version: whole, storage: about(anyObject, "The values that are JSON, by key."), storageBase64: about(map(base64), "The values that are bytes."),
    alarms: list(object({ name: orNull(text), time, "data?": anything, "dataBase64?": base64 })),
  }),
  ActorRepair: object({
    "set?": about(anyObject, "The values to store, by key."), "setBase64?": about(map(base64), "The bytes to store, by key."), "delete?": list(text),
    "cancelAlarms?": about(list(orNull(text)), "Null stands for the alarm without a name."), "version?": whole,
  }),
  Document: object({ name: text, content: about(anyObject, "Each root as JSON, for people."), base64: about(base64, "The whole document, as an update of Yjs.") }),
  LogInfo: object({
    contentType: text, state: words("open", "closed", "failed"), failure: orNull(text), firstOffset: text, lastOffset: text,
    entries: whole, bytes: whole, createdAt: time, "ttlMs?": whole, "expiresAt?": time, "idleMs?": whole,
    "retain?": object({ "entries?": whole, "bytes?": whole, "ageMs?": whole }),
  }),
  Cluster: object({
    nodeId: text, incarnation: text, "engine?": flag, role: orNull(text), leaderId: orNull(text), term: orNull(whole),
    commitIndex: orNull(whole), raft: anyObject, nodes: list(object(NODE)), connections: object({ local: whole, total: whole }),
  }),
  Overview: object({
    nodeId: text, leaderId: orNull(text), right: about(words("monitor", "read", "all"), "That of the caller's token."),
    nodes: list(object({ ...NODE, report: orNull(anyObject), problem: about(orNull(text), "Why there is no report.") })),
    documents: about(whole, "How many are open on at least one node."),
    crashed: about(list(object({ nodeId: text, time })), "The nodes that have crashed lately, and that `nodes` no longer has."),
  }),
  Stats: object({
    memory: map(number), connections: map(whole), routed: map(whole), publications: whole, messagesOut: whole, bytesOut: whole,
    queuedBytes: whole, streams: anyObject, links: anyObject, index: orNull(anyObject), repairs: whole, rejected: map(whole),
  }),
  Trace: object({
    events: list(object({
      kind: words("message", "publication", "received", "opened", "closed"), subject: text, nodeId: text, time,
      "from?": text, "outcome?": text, "ms?": number, "bytes?": whole, "text?": about(text, "Only with the right `all`."),
    })),
    skipped: whole,
    silent: about(list(text), "The nodes whose events are missing."),
  }),
  DrainOptions: object({ "force?": flag, "deadlineMs?": whole, "noticeMs?": whole }),
};
