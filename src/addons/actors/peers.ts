/** What nodes ask each other about actors, in node requests. */
import type { ClusterManager } from "../../node/manager.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import type { CarriedError } from "../../peers/rpc/errors.ts";
import { type Encoding, Service } from "../../peers/rpc/service.ts";

const TOPIC = "flotilla.actors.1";

export type Data = string | Bytes;
export type Closing = readonly [code: number, reason: string];

export type Reply = Data | CarriedError;

/** The reply to a client's message with this number. */
export type NumberedReply = readonly [number: number, reply: string | CarriedError];

/**
 * Names a call, whichever way it takes: by the SDK client and the number of its request. A repeated one also says when it
 * was first sent, by the time of the store.
 */
export type Origin = readonly [caller: string, number: number, sentAt?: number];

/** What a server asks of an actor. */
export interface Asking {
  readonly key: string;
  readonly data: Data;
  /** Set if the server may repeat it. */
  readonly id?: string | undefined;
  /** That of the actor's class on the asking node, if it is above 1. */
  readonly version?: number | undefined;
}

/** What `repair()` and `erase()` do. A value of null deletes its key, and `alarms` are cancelled. */
export type Change =
  | { readonly kind: "erase" }
  | {
    readonly kind: "repair";
    readonly values: readonly (readonly [key: string, value: Data | null])[];
    readonly alarms: readonly string[];
    readonly version: number | undefined;
  };

/** Introduces an _attachment_: one connection on one node. */
export interface Hello {
  readonly id: string;
  readonly connectionId: string;
  readonly userId: string | null;
  /** Who is charged for what the connection adds: see ../../lib/load/growth.ts. */
  readonly holder?: string | undefined;
  readonly address?: string | undefined;
  /** As JSON. */
  readonly info?: string | undefined;
  /** That of the attachment's node. */
  readonly run: string;
  readonly url: string;
  readonly headers: [string, string][];
  readonly hasMoved: boolean;
  /** Whether a host has confirmed the attachment. If the journal lacks it then, it has lost its numbers. */
  readonly wasAdmitted: boolean;
}

export interface Batch {
  readonly key: string;
  readonly id: string;
  readonly hello?: Hello | undefined;
  /** The number of the first of `messages`. An attachment counts from 1. */
  readonly first: number;
  readonly messages: readonly Data[];
  /** The numbers of the messages that are calls. */
  readonly calls?: readonly number[] | undefined;
  /** Beside `messages`. A call without one is named by the attachment and its own number. */
  readonly origins?: readonly (Origin | null)[] | undefined;
  /** The numbers of the messages whose clients wait for the end of `onMessage`. */
  readonly awaited?: readonly number[] | undefined;
  /** That of the actor's class on the attachment's node, if it is above 1. */
  readonly version?: number | undefined;
  readonly end?: Closing | undefined;
}

export interface Receipt {
  /** The number of the latest message that the actor has taken. */
  readonly handled: number;
  /**
   * A call that the actor has taken is in one of these, unless its reply is lost. So is an awaited message, unless its
   * handler has ended at once.
   */
  readonly replies?: readonly NumberedReply[] | undefined;
  readonly pending?: readonly number[] | undefined;
  readonly needsHello?: boolean;
  /** The connection must be closed. With `isFinal`, its later messages are refused. */
  readonly close?: Closing | undefined;
  readonly isFinal?: boolean;
}

/** The calls to a host. It answers null, and does nothing, if it does not run the actor. */
export interface HostCalls {
  probe: [{ readonly key: string }, true | null];
  batch: [Batch, Receipt | null];
  request: [Asking, Data | null];
  /** One of the `serverCalls`. */
  call: [Asking, Data | null];
  /** Answers whether the actor has existed. A node also takes it for an actor that has no host. */
  change: [{ readonly key: string; readonly change: Change }, boolean | null];
  /** Answers whether the wake-up can be deleted. */
  wake: [{ readonly key: string; readonly wakeUp: string }, boolean | null];
}

/** How many actors are in use on a node, and the versions of its classes by kind. */
export interface Load {
  readonly actors: number;
  readonly versions: readonly (readonly [kind: string, version: number])[];
}

export interface Placing {
  readonly key: string;
  readonly holder?: string | undefined;
  /** Whether an erased actor may be created again. */
  readonly mayRevive: boolean;
  /** See `Need.isForAlarm`. */
  readonly isForAlarm?: boolean | undefined;
}

export interface Calls extends HostCalls {
  /** Asks a node to find or to become the host. It answers with the host, or says whether it could do that later. */
  place: [Placing, string | boolean];
  /** Asks a node to start an actor that has been handed over. It answers then, or at once with false if it takes none. */
  adopt: [Pick<Placing, "key" | "holder">, boolean];
  /** Answers null if the node takes no actors. */
  load: [{ readonly kinds: readonly string[] }, Load | null];
  /** Asks for the connections of an actor. Rejects with `unavailable` while the node has no heartbeat. */
  fetch: [{ readonly key: string }, Hello[]];
  /** Gives an attachment the reply to a call that was `pending`. */
  reply: [{ readonly id: string; readonly reply: NumberedReply }, true];
  /** Closes all clients of an actor that is being erased. */
  dismiss: [{ readonly key: string }, true];
  /** Asks these attachments to call their host. */
  poke: [{ readonly ids: readonly string[] }, true];
}

export type Handlers = {
  readonly [Name in keyof Calls]: (
    call: Calls[Name][0],
    from: string,
  ) => Calls[Name][1] | Promise<Calls[Name][1]>;
};

const CBOR_CALLS: Encoding = {
  topicOf: () => TOPIC,
  writeCall: (name, args) => encodeCbor([name, args]),
  readCall: (data) => decodeCbor(data as Bytes) as [string, unknown],
  writeAnswer: (answer) => encodeCbor("error" in answer ? answer.error : { result: answer.value }),
  readAnswer(data) {
    const answer = decodeCbor(data as Bytes) as { readonly result: unknown } | CarriedError;
    return "result" in answer ? { value: answer.result } : { error: answer };
  },
};

export class Peers {
  readonly #cluster: ClusterManager;
  readonly #service: Service<Handlers>;

  constructor(cluster: ClusterManager, handlers: Handlers) {
    this.#cluster = cluster;
    this.#service = new Service(cluster, CBOR_CALLS, handlers);
  }

  /** The other nodes that are connected, and those of them that take clients. */
  list(): { readonly nodeId: string; readonly draining: boolean }[] {
    return this.#cluster.view().nodes.slice(1).filter(({ status }) => status !== "down");
  }

  /** `nodeId` may be this node, to which `timeoutMs` does not apply. Rejects like `requestNode()`, or as the handler does. */
  ask<Name extends keyof Calls>(
    nodeId: string,
    name: Name,
    call: Calls[Name][0],
    timeoutMs?: number,
  ): Promise<Calls[Name][1]> {
    const options = timeoutMs === undefined ? {} : { timeoutMs: Math.max(Math.ceil(timeoutMs), 1) };
    return this.#service.call(nodeId, name, call as never, options) as Promise<Calls[Name][1]>;
  }
}

/** Returns data that the application may keep and change. */
export function ownData(data: string | Uint8Array): Data {
  return typeof data === "string" ? data : new Uint8Array(data);
}
