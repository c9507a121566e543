/** The requests that nodes send to a backend. docs/webhooks.md is the guide. */
import {
  about,
  anyObject,
  anything,
  contentOf,
  DATA,
  type Fields,
  flag,
  json,
  list,
  map,
  object,
  orNull,
  parametersOf,
  ref,
  type Schema,
  text,
  time,
  whole,
  words,
} from "./notation.ts";
import { EVENT_TYPES } from "./schemas.ts";

const SIGNATURE: Fields = {
  "webhook-id": about(text, "The same in each attempt to post the same events; new for each call."),
  "webhook-timestamp": about(text, "When the attempt was signed, in seconds since 1970."),
  "webhook-signature": about(
    text,
    "As in Standard Webhooks: `v1,` and the base64 of an HMAC-SHA256 of `ID.TIMESTAMP.BODY`.",
  ),
};
const CALLER: Fields = { connectionId: text, userId: orNull(text), claims: anyObject };

// deno-fmt-ignore
export const WEBHOOK_SCHEMAS: Fields = {
  Event: object({
    id: about(text, "The same in each delivery of this event."), type: words(...EVENT_TYPES, "gap"), time,
    channel: orNull(text), userId: orNull(text), offset: orNull(text), ...DATA,
    "dropped?": about(orNull(whole), "For `gap`: how many events are missing, or null if that is not known."),
    "skipped?": ref("EventSummary"),
  }),
};

/** Without `answer`, any status of success will do. */
function post(operationId: string, summary: string, body: Fields, answer?: Fields): Schema {
  const success = answer === undefined
    ? { "2XX": { description: "Handled." } }
    : { 200: { description: "The answer, also if it refuses.", content: contentOf(json(object(answer))) } };
  return {
    post: {
      operationId,
      summary,
      tags: ["Backend"],
      security: [],
      parameters: parametersOf("header", SIGNATURE),
      requestBody: { required: true, content: contentOf(json(object(body))) },
      responses: {
        ...success,
        default: { description: "The backend has failed. Events come again; a call allows nothing." },
      },
    },
  };
}

function call(name: string, summary: string, body: Fields, answer?: Fields): Record<string, Schema> {
  return { [name]: post(`${name}Call`, summary, { call: words(name), ...body }, answer) };
}

// deno-fmt-ignore
export const WEBHOOKS: Fields = {
  events: post("eventsWebhook", "What has happened, at least once", { events: list(ref("Event")) }),
  ...call(
    "authenticate", "Who is this client?",
    { token: orNull(text), query: map(text), headers: map(text), origin: orNull(text), address: orNull(text), reason: words("connect", "move", "renew", "actor") },
    {
      allow: flag, "userId?": { type: ["string", "integer"] }, "expiresAt?": time, "claims?": anyObject,
      "connectionId?": text, "channels?": map(object({ "info?": anything })), "tags?": map(text),
      "reason?": about(text, "The client sees it if it is refused, and does not try again."),
    },
  ),
  ...call(
    "authorize", "May this client use a channel or a log?",
    { ...CALLER, kind: words("channel", "log", "actor", "document"), name: text, action: words("subscribe", "publish", "presence", "history", "read", "append", "stop", "connect", "write") },
    { allow: flag, "info?": anything },
  ),
  ...call(
    "publish", "May this message be published?",
    { ...CALLER, id: about(text, "The same if the client repeats the publication."), channel: text, ephemeral: flag, ...DATA },
    { allow: flag, ...DATA, "reason?": about(text, "The client sees it if it is refused.") },
  ),
  ...call("message", "A client has sent a message", { ...CALLER, ...DATA }),
  ...call("request", "A client waits for a reply", { ...CALLER, "method?": about(text, "That of an `rpc()` of Centrifugo's SDKs."), ...DATA }, DATA),
};
