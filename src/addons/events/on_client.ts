import type { ClientChannel, FlotillaError } from "../../client/mod.ts";
import { warnOfName } from "../../client/mistakes.ts";
import type { Published } from "../../protocol/values.ts";
import type { EmitOptions, EventClient, Events, TypedClient } from "./contract.ts";
import { decode, decodeError, encode, listenerFor } from "./wire.ts";

/** The server checks all data, so a client needs no schemas. */
export function typedClient<Of extends Events>(client: EventClient, defined?: Of): TypedClient<Of> {
  const known = (event: string): string => {
    const names = Object.keys({ ...defined?.events, ...defined?.serverEvents });
    if (defined && client.logger) warnOfName(client.logger, "defineEvents()", "event", event, names);
    return event;
  };
  return {
    channel: (name) => ({
      emit: (event, data, options) => emit(client.channel(name), event, data, options),
      on: (event, listener, options) =>
        client.subscribe(name, { ...options, onMessage: listenerFor(known(event), listener) }),
    }),
    on: (event, listener) =>
      client.listen({ name: `event ${event}`, onMessage: listenerFor(known(event), listener) }),
    async call(call, ...[data, options]) {
      return resultOf(await client.request(encode({ call, data }), options)) as never;
    },
  };
}

/** Returns the data in the reply to a call. Throws an `InvalidDataError` for a refusal. */
export function resultOf(reply: unknown): unknown {
  const error = decodeError(reply);
  if (error !== undefined) throw error;
  return decode(reply).data;
}

export async function emit(
  channel: Pick<ClientChannel, "publish">,
  event: string,
  data: unknown,
  options?: EmitOptions,
): Promise<Published> {
  return await channel.publish(encode({ event, data }), options).catch((thrown: FlotillaError) => {
    throw withIssues(thrown);
  });
}

/** Returns an `InvalidDataError` if that is why the server has refused an event. */
export function withIssues(error: FlotillaError): FlotillaError {
  return decodeError(error.message.split("\n").pop()) ?? error;
}
