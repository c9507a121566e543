/**
 * Named events and calls, with types on both sides. The server checks all that clients send.
 *
 * @example
 * ```ts
 * import { defineEvents, typed } from "flotilla/events";
 *
 * const chat = defineEvents({ events: { message: z.object({ text: z.string().max(2_000) }) } });
 * await serve(cluster, { port: 8080, ...typed(cluster, chat).handlers() });
 * typed(client, chat).channel("room:1").on("message", ({ text }, { userId }) => console.log(userId, text));
 * ```
 * @module
 */
import { FlotillaError } from "../../client/mod.ts";
import { shown } from "../../lib/errors.ts";
import type { EventClient, EventCluster, Events, Schema, TypedClient, TypedServer } from "./contract.ts";
import { typedClient } from "./on_client.ts";
import { typedServer } from "./on_server.ts";

export type {
  AnyEvent,
  AsJson,
  CallHandlers,
  EmitOptions,
  Events,
  Issue,
  Schema,
  ServerEmitOptions,
  TypedChannel,
  TypedClient,
  TypedServer,
} from "./contract.ts";
export { InvalidDataError } from "./wire.ts";

/**
 * Names the events and calls of an application, each with its schemas.
 *
 * @throws FlotillaError `invalid-option`
 */
export function defineEvents<const Of extends Events>(defined: Of): Of {
  const refuse = (problem: string): never => {
    throw new FlotillaError("invalid-option", `cannot define events: ${problem}`);
  };
  const checkSchema = (name: string, schema: Schema | undefined): void => {
    if (typeof schema?.["~standard"]?.validate === "function") return;
    refuse(`${shown(name)} needs a Standard Schema, such as one of zod or valibot, not ${shown(schema)}`);
  };
  const { events = {}, serverEvents = {}, calls = {}, serverCalls = {}, ...others } = {
    ...defined,
  } as Events;
  for (const name in others) {
    refuse(`the keys are events, serverEvents, calls and serverCalls, not ${shown(name)}`);
  }
  for (const [name, schema] of Object.entries(events)) {
    if (Object.hasOwn(serverEvents, name)) refuse(`${shown(name)} is in both events and serverEvents`);
    checkSchema(name, schema);
  }
  for (const [name, schema] of Object.entries(serverEvents)) checkSchema(name, schema);
  for (const [name, call] of [...Object.entries(calls), ...Object.entries(serverCalls)]) {
    for (const [key, schema] of Object.entries({ ...call })) {
      if (key !== "input" && key !== "output") {
        refuse(`the call ${shown(name)} must be like { input, output }`);
      }
      checkSchema(name, schema);
    }
  }
  return defined;
}

/**
 * Returns the typed face of a cluster. From then on, clients who may publish need `handlers()`, or an `onPublish`.
 *
 * @throws FlotillaError `invalid-option` if the node serves such clients without either. On a node that runs already,
 * `channel()` throws that.
 */
export function typed<Of extends Events>(cluster: EventCluster, events: Of): TypedServer<Of>;
/** Returns the typed face of a client. With `typed<typeof chat>(client)`, the page need not load the schemas. With them, a listener for an unknown event gets a warning. */
export function typed<Of extends Events>(client: EventClient, events?: Of): TypedClient<Of>;
export function typed(side: EventCluster | EventClient, events?: Events): unknown {
  if ("subscribe" in Object(side)) return typedClient(side as EventClient, events);
  if ("routeMessage" in Object(side) && events !== undefined) {
    return typedServer(side as EventCluster, defineEvents(events));
  }
  throw new FlotillaError(
    "invalid-option",
    `typed() takes a client, or a cluster and its events, not ${shown(side)}`,
  );
}
