import { reasonOf, shown } from "../../lib/errors.ts";
import type { Connection, Hocuspocus, HookPayloadByName } from "../../lib/runtime/packages/yjs.ts";
import { holderOf } from "../../server/sockets/connection_limiter.ts";
import type { Context } from "./context.ts";
import type { Copies } from "./copies.ts";
import { Pass, type Visitor } from "./pass.ts";
import { SignIn, type SignInPayload } from "./sign_in.ts";

type Payloads = HookPayloadByName<unknown>;

/** Gives each client of each document a `Pass`, and lets no message through without it. */
export class Gate {
  /** The sockets of Flotilla's route, by the request that Hocuspocus has got for each. */
  readonly visitors: WeakMap<Request, Visitor> = new WeakMap();
  readonly #context: Context;
  readonly #copies: Copies;
  readonly #signIn: SignIn;
  /** By the `connectionConfig` of a sign-in, and later by its `Connection`. */
  readonly #passes = new WeakMap<object, Pass>();
  /** The documents whose load has just failed. */
  readonly #failedLoads = new Set<string>();

  constructor(context: Context, copies: Copies) {
    const { hocuspocus } = context;
    const hooks: Hocuspocus["hooks"] = hocuspocus.hooks.bind(hocuspocus);
    const closeHere = hocuspocus.closeConnections.bind(hocuspocus);
    this.#context = context;
    this.#copies = copies;
    this.#signIn = new SignIn(context, hooks);
    hocuspocus.hooks = (name, payload, callback) => {
      const run = (): Promise<unknown> => hooks(name, payload, callback);
      switch (name) {
        case "onAuthenticate":
          return this.#admit(payload as SignInPayload, (added) => callback?.(added)) ?? run();
        case "connected":
          this.#begin(payload as Payloads["connected"]);
          return run();
        // The second comes last before an edit is applied, and the application's hooks may have taken long.
        case "beforeHandleMessage":
        case "beforeSync":
          return run().then(() =>
            this.#passes.get((payload as { connection: Connection }).connection)?.confirm()
          );
        case "onLoadDocument":
          return run().catch((thrown: unknown) => {
            this.#failedLoads.add((payload as Payloads["onLoadDocument"]).documentName);
            throw thrown;
          });
        default:
          return run();
      }
    };
    hocuspocus.closeConnections = (name) => {
      closeHere(name);
      // Hocuspocus itself calls this after a failed load, which concerns no other node.
      if (name && !this.#failedLoads.delete(name)) this.#closeEverywhere(name);
    };
  }

  /** Returns undefined for a socket that the application has given to Hocuspocus itself. */
  #admit(payload: SignInPayload, addToContext: (added: object) => void): Promise<void> | undefined {
    const visitor = this.visitors.get(payload.request);
    if (visitor === undefined) return undefined;
    const { connectionConfig, documentName: name } = payload;
    const startedAt = this.#context.cluster.node.bans.now();
    const asked = { ...payload, connectionConfig: { ...connectionConfig } };
    return this.#signIn.ask(visitor, asked).then(async (access) => {
      await this.#copies.refuseErasedCopy(name, () => visitor.stateVectorFor(name));
      connectionConfig.readOnly = access.isReadOnly;
      addToContext(access.context);
      this.#context.budget.holders.set(
        connectionConfig,
        holderOf(access.userId, visitor.network, visitor.id),
      );
      this.#passes.set(
        connectionConfig,
        new Pass(this.#context, this.#signIn, visitor, { payload: asked, access, startedAt }),
      );
    });
  }

  #begin({ connectionConfig, connection }: Payloads["connected"]): void {
    const pass = this.#passes.get(connectionConfig);
    if (pass === undefined) return;
    const { holders } = this.#context.budget;
    holders.set(connection, holders.get(connectionConfig) as string);
    this.#passes.set(connection, pass);
    pass.begin(connection);
  }

  #closeEverywhere(name: string): void {
    const { bans, logger } = this.#context.cluster.node;
    bans.closeDocument(name).catch((thrown: unknown) => {
      logger.warn("cannot close a document on the other nodes: call closeConnections() again", {
        document: shown(name),
        reason: reasonOf(thrown),
      });
    });
  }
}
