import { reasonOf, shown } from "../../lib/errors.ts";
import type { Connection } from "../../lib/runtime/packages/yjs.ts";
import type { DocumentConnection } from "../../node/observe/contract.ts";
import { holderOf } from "../../server/sockets/connection_limiter.ts";
import type { Context } from "./context.ts";
import type { Copies } from "./copies.ts";
import type { Around, Guard, Payloads, RunHooks } from "./hocuspocus_adapter.ts";
import { Pass, type Visitor } from "./pass.ts";
import { SignIn, type SignInPayload } from "./sign_in.ts";

/** Gives each client of each document a `Pass`, and lets no message through without it. */
export class Gate implements Guard {
  /** The sockets of Flotilla's route, by the request that Hocuspocus has got for each. */
  readonly visitors: WeakMap<Request, Visitor> = new WeakMap();
  readonly #context: Context;
  readonly #copies: Copies;
  readonly #signIn: SignIn;
  /** By the `connectionConfig` of a sign-in, and later by its `Connection`. */
  readonly #passes = new WeakMap<object, Pass>();

  constructor(context: Context, copies: Copies) {
    this.#context = context;
    this.#copies = copies;
    this.#signIn = new SignIn(context);
  }

  readonly around: Around = {
    onAuthenticate: (payload, run, give) => this.#admit(payload as SignInPayload, give) ?? run(),
    connected: (payload, run) => {
      this.#begin(payload);
      return run();
    },
    beforeHandleMessage: ({ connection }, run) => this.#confirmAfter(run, connection),
    // This comes last before an edit is applied, and the application's hooks may have taken long.
    beforeSync: ({ connection }, run) => this.#confirmAfter(run, connection),
  };

  #confirmAfter(run: RunHooks, connection: Connection): Promise<void> {
    return run().then(() => this.#passes.get(connection)?.confirm());
  }

  /** Returns undefined for a socket that the application has given to Hocuspocus itself. */
  #admit(payload: SignInPayload, addToContext: (added: object) => void): Promise<void> | undefined {
    const visitor = this.visitors.get(payload.request);
    if (visitor === undefined) return undefined;
    const { connectionConfig, documentName: name } = payload;
    const startedAt = this.#context.cluster.node.bans.now();
    const asked = { ...payload, connectionConfig: { ...connectionConfig } };
    return this.#signIn.ask(visitor, asked).then(async (access) => {
      this.#copies.readAhead(name, connectionConfig);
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

  /** This node's clients of a document, without those whose sockets the application has given to Hocuspocus itself. */
  connectionsOf(name: string): DocumentConnection[] {
    const connections = this.#context.hocuspocus.documents.get(name)?.getConnections() ?? [];
    return connections.flatMap((connection) => this.#passes.get(connection)?.holder ?? []);
  }

  closeEverywhere(name: string): void {
    const { bans, logger } = this.#context.cluster.node;
    bans.closeDocument(name).catch((thrown: unknown) => {
      logger.warn("cannot close a document on the other nodes: call closeConnections() again", {
        document: shown(name),
        reason: reasonOf(thrown),
      });
    });
  }
}
