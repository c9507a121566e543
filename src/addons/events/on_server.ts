import { FlotillaError } from "../../client/mod.ts";
import type { Identity, PublishVerdict } from "../../server/gateway/options.ts";
import { shown } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import { check, type Checked, checkEvent, valueOf } from "./check.ts";
import type { EmitOptions, EventCluster, Events, TypedServer } from "./contract.ts";
import { decode, encode, encodeError, InvalidDataError, listenerFor } from "./wire.ts";

type Handlers = Readonly<Record<string, (input: unknown, caller: Identity) => unknown>>;

export function typedServer<Of extends Events>(cluster: EventCluster, defined: Of): TypedServer<Of> {
  const all = { ...defined.events, ...defined.serverEvents };
  /** Set while an asynchronous schema is at work. Later events wait for it, to keep their order. */
  let pending: Promise<unknown> | undefined;
  const emitter =
    <Result>(send: (text: string, options?: EmitOptions) => Promise<Result>) =>
    async (event: string, data: unknown, options?: EmitOptions) => {
      const checking = checkEvent(all, event, data);
      const finish = (checked: Checked): Promise<Result> =>
        send(encode({ event, data: valueOf(checked) }), options);
      if (pending === undefined && !isPromise(checking)) return await finish(checking as Checked);
      const turn = Promise.allSettled([pending, checking]).then(() => checking), mine = pending = turn;
      try {
        return await finish(await turn);
      } finally {
        if (pending === mine) pending = undefined;
      }
    };
  return {
    channel(name) {
      const channel = cluster.channel(name);
      return {
        emit: emitter((text, options) => channel.publish(text, options)),
        on: (event, listener) => channel.on("message", listenerFor(event, listener)),
      };
    },
    user: (userId) => ({ emit: emitter((text, options) => cluster.user(userId).publish(text, options)) }),
    connection: (connectionId) => ({ emit: emitter((text) => cluster.routeMessage(connectionId, text)) }),
    handlers(...[given = {}]) {
      const handlers = given as Handlers;
      for (const name of Object.keys(defined.calls ?? {})) {
        if (typeof handlers[name] === "function") continue;
        throw new FlotillaError("invalid-option", `handlers() needs a function for the call ${shown(name)}`);
      }
      return {
        onPublish: ({ data }) => verdictOn(defined, data),
        onRequest: (connectionId, request, _cluster, identity) =>
          answer(defined, handlers, request, { ...identity, connectionId }),
      };
    },
  };
}

/** Others get the schema's output, so that keys which it has dropped do not reach them. */
async function verdictOn({ events = {} }: Events, message: unknown): Promise<PublishVerdict> {
  const { event, data } = decode(message);
  const checked = typeof event === "string"
    ? await checkEvent(events, event, data)
    : new InvalidDataError('a message must be JSON like {"event":"name","data":…}');
  if (checked instanceof InvalidDataError) return { refuse: `${checked.message}\n${encodeError(checked)}` };
  return encode({ event: event as string, data: checked.value });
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
