import { FlotillaError } from "../../client/mod.ts";
import type { Identity, PublishVerdict } from "../../server/gateway/options.ts";
import { shown } from "../../lib/errors.ts";
import type { Node } from "../../node/node.ts";
import type { TypedEvents } from "../../node/typed_events.ts";
import { check, checkEvent, valueOf } from "./check.ts";
import type { EventCluster, Events, ReadEvents, ServerEmitOptions, TypedServer } from "./contract.ts";
import { type InOrder, ordered } from "./in_order.ts";
import { checkArrival, textOf } from "./recheck.ts";
import { decode, encode, encodeError, InvalidDataError } from "./wire.ts";
import type { Channel, MessagesOptions } from "../../node/contract.ts";
import { eventReader } from "./event_reader.ts";

type Handlers = Readonly<Record<string, (input: unknown, caller: Identity) => unknown>>;

/** All listeners of a cluster get their events in one order, however often `typed()` was called. */
const arrivals = new WeakMap<EventCluster, InOrder>();

export function typedServer<Of extends Events>(cluster: EventCluster, defined: Of): TypedServer<Of> {
  // An application's test may pass a stand-in that has no node.
  const { typedEvents: node, lifecycle } = (cluster as { node?: Node }).node ?? {};
  // A node that runs already may still emit to users and connections, which no client can publish to.
  if (lifecycle?.isRunning === false) node?.use();
  const all = { ...defined.events, ...defined.serverEvents };
  const inOrderOfEmits = ordered();
  const inOrderOfArrivals = arrivals.get(cluster) ?? ordered();
  arrivals.set(cluster, inOrderOfArrivals);
  const emitter =
    <Result>(send: (text: string, options?: ServerEmitOptions) => Promise<Result>, prover?: TypedEvents) =>
    async (event: string, data: unknown, options?: ServerEmitOptions) => {
      const text = textOf(prover, all, event, checkEvent(all, event, data), data);
      return await inOrderOfEmits(text, (ready) => send(ready, options));
    };
  const reader = (source: Pick<Channel, "messages">, name: string): ReadEvents<Of> =>
    ((event: string, options?: MessagesOptions<boolean>) => {
      if (!Object.hasOwn(all, event)) {
        throw new FlotillaError(
          "invalid-option",
          `cannot read the event ${shown(event)}: use one of ${Object.keys(all).join(", ")}`,
        );
      }
      return eventReader(source.messages(options), async (message) => {
        const fields = decode(message);
        if (fields["event"] !== event) return undefined;
        const checked = await checkArrival(node, all, event, fields);
        return checked instanceof InvalidDataError ? void node?.dropped(event, name) : checked;
      });
    }) as ReadEvents<Of>;
  return {
    channel(name) {
      node?.use();
      const channel = cluster.channel(name);
      return {
        emit: emitter((text, options) => channel.publish(text, options), node),
        messages: reader(channel, name),
        on(event, listener) {
          let isOn = true;
          const stop = channel.on("message", (message, info) => {
            const fields = decode(message);
            if (fields["event"] !== event) return undefined;
            return inOrderOfArrivals(checkArrival(node, all, event, fields), (checked) => {
              if (checked instanceof InvalidDataError) return node?.dropped(event, name);
              return isOn ? listener(checked.value as never, info) : undefined;
            });
          });
          return () => {
            isOn = false;
            stop();
          };
        },
      };
    },
    user: (userId) => ({
      emit: emitter((text, options) => cluster.user(userId).publish(text, options)),
      messages: (event, options) => reader(cluster.user(userId), userId)(event, options),
    }),
    connection: (connectionId) => ({ emit: emitter((text) => cluster.routeMessage(connectionId, text)) }),
    handlers(...[given = {}]) {
      const handlers = given as Handlers;
      for (const name of Object.keys(defined.calls ?? {})) {
        if (typeof handlers[name] === "function") continue;
        throw new FlotillaError("invalid-option", `handlers() needs a function for the call ${shown(name)}`);
      }
      return {
        onPublish: ({ data }) => verdictOn(node, defined, data),
        onRequest: (connectionId, request, _cluster, identity) =>
          answer(defined, handlers, request, { ...identity, connectionId }),
      };
    },
  };
}

/** Others get the schema's output, so that keys which it has dropped do not reach them. */
async function verdictOn(
  node: TypedEvents | undefined,
  { events = {} }: Events,
  message: unknown,
): Promise<PublishVerdict> {
  const { event, data } = decode(message);
  const checking = typeof event === "string"
    ? checkEvent(events, event, data)
    : new InvalidDataError('a message must be JSON like {"event":"name","data":…}');
  const checked = await checking;
  if (checked instanceof InvalidDataError) return { refuse: `${checked.message}\n${encodeError(checked)}` };
  return await textOf(node, events, event as string, checking, data);
}

async function answer(
  { calls = {} }: Events,
  handlers: Handlers,
  request: unknown,
  caller: Identity,
): Promise<string> {
  const { call: name, data } = decode(request);
  if (typeof name !== "string" || !Object.hasOwn(calls, name)) {
    return encodeError(new InvalidDataError(`the server has no call ${shown(name)}`));
  }
  const { input, output } = calls[name] ?? {};
  const checked = await check(input, data, () => `the input of the call ${shown(name)}`);
  if (checked instanceof InvalidDataError) return encodeError(checked);
  const result = await handlers[name]?.(checked.value, caller);
  return encode({
    data: valueOf(await check(output, result, () => `the output of the call ${shown(name)}`)),
  });
}
