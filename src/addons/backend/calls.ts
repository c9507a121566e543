import type { Identity } from "../../server/gateway/options.ts";
import { reasonOf } from "../../lib/errors.ts";
import { entriesOf } from "../../lib/option_rules.ts";
import { identityIn, permissionIn, replyIn, verdictIn } from "./answers.ts";
import { CallQueue } from "./call_queue.ts";
import type { BackendCall, BackendHandlers, BackendIdentity, BackendOptions } from "./contract.ts";
import { dataField } from "./data.ts";
import { Endpoint } from "./endpoint.ts";
import { checkBackendOptions } from "./options.ts";

const CALL_TIMEOUT_MS_DEFAULT = 5_000;
const CALLS_IN_FLIGHT_DEFAULT = 64;
const CALL_ANSWER_BYTES_DEFAULT = 1_024 * 1_024;
/** With the default timeout, a call then ends before the gateway's deadline, whose error says less. */
const CALL_WAIT_MS_MAX = 4_000;

/** Makes one call, and resolves with what `read` finds in the answer. Calls without a `connectionId` share one turn. */
type Ask = <Result>(
  body: { readonly call: BackendCall; readonly connectionId?: string; readonly [field: string]: unknown },
  read: (answer: string) => Result,
) => Promise<Result>;

/**
 * Returns options for `serve()` or `attach()` that ask a backend. If the backend fails, they reject with a
 * `BackendError`. The node logs that error, and gives the client a temporary one.
 *
 * @throws FlotillaError `invalid-option`
 */
export function backend(options: BackendOptions): BackendHandlers {
  checkBackendOptions(options);
  const ask = askerOf(options), headers = entriesOf(options.headers ?? []).map((name) => name.toLowerCase());
  const handlers: Record<BackendCall, BackendHandlers> = {
    authenticate: {
      authenticate: (request, { address, reason }) =>
        ask({ call: "authenticate", ...credentialsOf(request, headers), address, reason }, identityIn),
    },
    authorize: {
      authorize: ({ identity, kind, name, action }) =>
        ask(
          { call: "authorize", ...senderOf(identity.connectionId, identity), kind, name, action },
          permissionIn,
        ),
    },
    publish: {
      onPublish: ({ identity, id, channel, ephemeral = false, data }) =>
        ask(
          {
            call: "publish",
            ...senderOf(identity.connectionId, identity),
            id,
            channel,
            ephemeral,
            ...dataField(data),
          },
          verdictIn,
        ),
    },
    message: {
      onMessage: (connectionId, data, _cluster, identity) =>
        ask({ call: "message", ...senderOf(connectionId, identity), ...dataField(data) }, () => {}),
    },
    request: {
      onRequest: (connectionId, data, _cluster, identity, method) =>
        ask({
          call: "request",
          ...senderOf(connectionId, identity),
          ...method && { method },
          ...dataField(data),
        }, replyIn),
    },
  };
  return Object.assign({}, ...options.calls.map((call) => handlers[call]));
}

function askerOf(options: BackendOptions): Ask {
  const {
    timeoutMs = CALL_TIMEOUT_MS_DEFAULT,
    concurrency = CALLS_IN_FLIGHT_DEFAULT,
    answerBytesMax = CALL_ANSWER_BYTES_DEFAULT,
  } = options;
  const endpoint = new Endpoint(options, timeoutMs, answerBytesMax);
  const queue = new CallQueue(concurrency, Math.min(timeoutMs, CALL_WAIT_MS_MAX));
  return async (body, read) => {
    const action = `call ${body.call} of the backend`;
    if (!await queue.enter(body.connectionId ?? "")) {
      const problem =
        `it is busy with ${concurrency} earlier calls; let it answer sooner, or raise backend.concurrency`;
      throw endpoint.failure(action, "backpressure", problem);
    }
    const answer = await endpoint.post({ action, id: `call_${crypto.randomUUID()}`, body })
      .finally(() => queue.leave());
    try {
      return read(answer);
    } catch (thrown) {
      throw endpoint.failure(action, "malformed", reasonOf(thrown));
    }
  };
}

/** What a handshake says about its client. It all travels in the body, where a client cannot forge a header. */
function credentialsOf({ url, headers }: Request, names: readonly string[]): object {
  const query = Object.fromEntries(new URL(url).searchParams);
  return {
    // The query comes first, because the SDK renews only that.
    token: query["token"] || (/^bearer +(.+)/i.exec(headers.get("authorization") ?? "")?.[1] ?? null),
    query,
    headers: Object.fromEntries(
      names.filter((name) => headers.has(name)).map((name) => [name, headers.get(name)]),
    ),
    origin: headers.get("origin"),
  };
}

/** `claims` are those of the backend's `authenticate`, or of `jwt()`. */
function senderOf(
  connectionId: string,
  identity: Identity,
): { connectionId: string; userId: string | null; claims: object } {
  const { userId = null, claims = {} } = identity as Partial<BackendIdentity>;
  return { connectionId, userId, claims };
}
