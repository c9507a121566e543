import { FlotillaError } from "../../client/mod.ts";
import type { Identity, PublishVerdict } from "../../server/gateway/options.ts";
import { shown } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import type { EmitOptions, EventCluster, Events, Issue, Schema, TypedServer, Validated } from "./contract.ts";
import { decode, encode, encodeError, InvalidDataError, listenerFor } from "./wire.ts";

/** Issues repeat what a client has sent, so their number and length are bounded. */
const ISSUES_MAX = 10;
const MESSAGE_CHARACTERS_MAX = 200;
const PATH_KEYS_MAX = 8;
const KEY_CHARACTERS_MAX = 40;

type Handlers = Readonly<Record<string, (input: unknown, caller: Identity) => unknown>>;
/** The schema's output, or why there is none. */
type Checked = { readonly value: unknown } | InvalidDataError;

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
  const checked = await check(input, data, `the input of the call ${shown(name)}`);
  if (checked instanceof InvalidDataError) return encodeError(checked);
  const result = await handlers[name]?.(checked.value, caller);
  return encode({ data: valueOf(await check(output, result, `the output of the call ${shown(name)}`)) });
}

function checkEvent(
  allowed: NonNullable<Events["events"]>,
  event: string,
  data: unknown,
): Checked | Promise<Checked> {
  if (Object.hasOwn(allowed, event)) return check(allowed[event], data, `the event ${shown(event)}`);
  return new InvalidDataError(`${shown(event)} is not an event that you may emit`);
}

function check(schema: Schema | undefined, data: unknown, what: string): Checked | Promise<Checked> {
  const checkedOf = (result: Validated<unknown>): Checked => {
    if (result.issues === undefined) return { value: result.value };
    const issues = result.issues.slice(0, ISSUES_MAX).map(({ message, path = [] }): Issue => ({
      message: message.slice(0, MESSAGE_CHARACTERS_MAX),
      path: Array.from(path.slice(0, PATH_KEYS_MAX), (step) => {
        const key = typeof step === "object" && step !== null ? step.key : step;
        return typeof key === "number" ? key : String(key).slice(0, KEY_CHARACTERS_MAX);
      }),
    }));
    const [{ message = "", path = [] } = {}] = issues;
    const where = path.length > 0 ? ` at ${shown(path.join("."))}` : "";
    return new InvalidDataError(`${what} is invalid${where}: ${message}`, issues);
  };
  const result = schema?.["~standard"].validate(data) ?? { value: undefined };
  return isPromise(result)
    ? Promise.resolve(result).then(checkedOf)
    : checkedOf(result as Validated<unknown>);
}

function valueOf(checked: Checked): unknown {
  if (checked instanceof InvalidDataError) throw checked;
  return checked.value;
}
