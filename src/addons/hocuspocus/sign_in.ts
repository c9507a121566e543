/** Decides whether a client may open a document: by the hook `onAuthenticate`, or else by `authenticate` and `authorize`. */
import { isPromise } from "../../lib/is_promise.ts";
import { isRecord } from "../../lib/plain_object.ts";
import { authenticated, carriesRights } from "../../server/gateway/admission.ts";
import { withConnectionId } from "../../server/gateway/client_rights.ts";
import { permissionFor } from "../../server/gateway/permission.ts";
import type { RouteOptions } from "../../server/gateway/options.ts";
import { withToken } from "../../server/gateway/sign_in.ts";
import { DECISION_MS_MAX } from "../../server/gateway/with_deadline.ts";
import { describeThrown, FlotillaError, shown } from "../../lib/errors.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../../lib/ids.ts";
import { within } from "../../lib/within.ts";
import { EXPIRED } from "../../lib/net/close_codes.ts";
import type { HookPayloadByName } from "../../lib/runtime/packages/yjs.ts";
import type { RemoteAddress } from "../../server/sockets/contract.ts";
import type { Context, HookContext } from "./context.ts";
import { refusal } from "./reasons.ts";

/** Hocuspocus tells the client this reason if an error has none. */
const DENIED = "permission-denied";
const NO_RULE = "documents need the option authorize, or the hook onAuthenticate";

export type SignInPayload = HookPayloadByName<HookContext>["onAuthenticate"];

/** The socket of a client, as far as signing in needs it. */
export interface Applicant {
  readonly id: string;
  readonly remote: RemoteAddress;
  readonly options: Pick<RouteOptions, "authenticate" | "authorize">;
}

/** What a client may do in one document. */
export interface Access {
  readonly userId: string | null;
  readonly isReadOnly: boolean;
  /** In milliseconds since the Unix epoch. */
  readonly expiresAt: number;
  /** Whether the same token would bring the same rights, whatever the application has changed. */
  readonly isFromToken: boolean;
  /** What the application's further hooks get. */
  readonly context: HookContext;
}

export class SignIn {
  readonly #context: Context;
  #hasWarnedOfUser = false;
  #hasWarnedOfNobody = false;
  #hasWarnedOfRule = false;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Does not change `payload`. Rejects with an error whose `reason` is for the client. */
  ask(
    applicant: Applicant,
    payload: SignInPayload,
    reason: "connect" | "renew" = "connect",
  ): Promise<Access> {
    const hasHook = this.#context.hocuspocus.hasHook("onAuthenticate");
    return hasHook ? this.#askHook(payload) : this.#askServer(applicant, payload, reason);
  }

  /** Like `ask()`, for a client whose deliveries wait meanwhile. So even the hook has only so much time. */
  askAgain(applicant: Applicant, payload: SignInPayload): Promise<Access> {
    const late = (): never => {
      throw refusal(
        "try-again-later",
        "timeout",
        "cannot check a client of a document: onAuthenticate takes too long",
      );
    };
    return within(
      this.#context.cluster.node.clock,
      DECISION_MS_MAX,
      this.ask(applicant, payload, "renew"),
      late,
      {
        unref: true,
      },
    );
  }

  async #askHook(payload: SignInPayload): Promise<Access> {
    const connectionConfig = { ...payload.connectionConfig };
    const given = { ...payload.context };
    const added = {};
    let isRefused = false;
    await this.#context.hocuspocus.ownHooks(
      "onAuthenticate",
      { ...payload, connectionConfig, context: given },
      (additions: unknown) => {
        isRefused ||= additions === null || additions === false;
        Object.assign(added, additions);
      },
    );
    if (isRefused) throw this.#denial(payload.documentName, DENIED);
    const context = { ...given, ...added };
    const userId = this.#userIn(context, payload.documentName);
    return {
      userId,
      isReadOnly: connectionConfig.readOnly,
      expiresAt: Infinity,
      isFromToken: false,
      context,
    };
  }

  #userIn(context: HookContext, name: string): string | null {
    const { cluster: { node: { logger } }, userIdOf } = this.#context;
    const found = (userIdOf ?? usualUserId)(context) ?? null;
    const userId = typeof found === "number" || typeof found === "bigint" ? String(found) : found;
    if (isConnectionId(userId)) return userId;
    // That is what `{ user: await userOf(token) }` gives for a stranger, and what a forgotten `await` gives for all.
    if (userIdOf === undefined ? usualUsersIn(context).some(isNobody) : isNobody(found)) {
      const why =
        "onAuthenticate has returned an empty user or a promise: throw for a stranger, and await the user";
      if (!this.#hasWarnedOfNobody) logger.warn(`refused a document's client, because ${why}`);
      this.#hasWarnedOfNobody = true;
      throw this.#denial(name, DENIED);
    }
    if (!this.#hasWarnedOfUser) {
      this.#hasWarnedOfUser = true;
      logger.warn(
        "onAuthenticate names no user, so bans miss this document's client: return { userId }, or set the option userId of documents()",
        { document: shown(name), ...userId !== null && { userId: shown(userId), rule: CONNECTION_ID_RULE } },
      );
    }
    return null;
  }

  async #askServer(
    { id, remote, options }: Applicant,
    payload: SignInPayload,
    reason: "connect" | "renew",
  ): Promise<Access> {
    const { node } = this.#context.cluster;
    const { authenticate, authorize } = options;
    const { documentName: name, request, token, connectionConfig } = payload;
    if (authorize === undefined && !node.options.dev) throw this.#lacksRule(name);
    const identify = (): ReturnType<NonNullable<typeof authenticate>> =>
      authenticate === undefined
        ? {}
        : authenticate(withToken(request, token.trim() || undefined), { ...remote, reason });
    const admission = await authenticated(identify, null, node);
    if (!admission.admitted) {
      if (admission.kind === "handler-failed") throw this.#failure(name);
      throw Object.assign(this.#denial(name, DENIED), { hasExpired: admission.reason === EXPIRED });
    }

    const { original, userId = null, expiresAt = Infinity } = admission.identity;
    const may = async (action: "read" | "write"): Promise<boolean> => {
      try {
        const identity = withConnectionId(original, id);
        return await permissionFor(node, authorize, { identity, kind: "document", name, action }) !==
          undefined;
      } catch (thrown) {
        node.logger.error("authorize failed", { document: shown(name), ...describeThrown(thrown) });
        throw this.#failure(name);
      }
    };
    if (!await may("read")) throw this.#denial(name, DENIED);
    const isReadOnly = connectionConfig.readOnly || !await may("write");
    const context = { ...payload.context, userId, identity: original };
    return { userId, isReadOnly, expiresAt, isFromToken: carriesRights(admission.identity), context };
  }

  #lacksRule(name: string): FlotillaError {
    if (!this.#hasWarnedOfRule) this.#context.cluster.node.logger.warn(`refused a client: ${NO_RULE}`);
    this.#hasWarnedOfRule = true;
    return this.#denial(name, NO_RULE);
  }

  #denial(name: string, reason: string): FlotillaError {
    this.#context.cluster.node.tally.countRejection("unauthorized");
    return Object.assign(new FlotillaError("unauthorized", `cannot open the document ${shown(name)}`), {
      reason,
    });
  }

  #failure(name: string): FlotillaError {
    this.#context.cluster.node.tally.countRejection("handler-failed");
    const why = "the server could not decide whether the client may";
    return refusal("try-again-later", "handler-failed", `cannot open the document ${shown(name)}: ${why}`);
  }
}

function usualUserId({ userId, user }: HookContext): unknown {
  return userId ?? (user as { readonly id?: unknown } | null | undefined)?.id;
}

/** Returns those of `userId`, `user` and `user.id` that the context has as keys. */
function usualUsersIn(context: HookContext): unknown[] {
  const { user } = context, ids = isRecord(user) && "id" in user ? [user["id"]] : [];
  return [...["userId", "user"].filter((key) => key in context).map((key) => context[key]), ...ids];
}

function isNobody(user: unknown): boolean {
  return !user || isPromise(user);
}
