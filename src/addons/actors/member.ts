/** A connection, as an instance knows it, and as the application sees it. */
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { checkClose } from "../../delivery/router/checks.ts";
import type { ActorConnection } from "./actor.ts";
import type { Visit } from "./contents.ts";
import { jsonProblemOf } from "./json.ts";
import type { Closing } from "./peers.ts";
import type { Message, Recipient } from "./sending.ts";

export const CONNECTION_STATE_BYTES_MAX = 2_048;

/** Where a connection is. That of an earlier instance may be nowhere, and only lack its `onClose`. */
interface Place {
  /** That of the attachment. */
  readonly id: string;
  readonly nodeId: string;
  readonly run: string;
  readonly holder?: string | undefined;
}

/** What the application can do with a connection. */
export interface MemberActions {
  send(member: Member, data: string | Uint8Array): void;
  emit(member: Member, event: string, data: unknown): void;
  close(member: Member, closing: Closing): void;
  /** `state` is JSON text. */
  setState(member: Member, state: string): void;
}

export class Member implements Recipient {
  /**
   * - `expected`: `onStart` sees it, but its `onConnect` has not begun.
   * - `greeting`: its `onConnect` has begun, and may still refuse it.
   * - `admitted`: that has succeeded. Only now does it get broadcasts and views, and are its messages handled.
   * - `closed`: by either side.
   */
  phase: "expected" | "greeting" | "admitted" | "closed" = "expected";
  readonly connection: ActorConnection;
  readonly holder: string | undefined;
  /** The run of the node to which it has first connected. */
  readonly run: string;
  /** Whether an earlier instance has admitted it. */
  readonly isResumed: boolean;
  visit: Visit;
  id: string;
  nodeId: string;
  backlog: Message[] | undefined = [];
  backlogBytes = 0;
  hasMissed = false;
  delivery: Promise<unknown> | undefined;
  /** Set until its `onConnect` has ended, from when that is called for. */
  greeting: Promise<void> | undefined;
  /** Its messages whose handlers have not ended, and their size. */
  running = 0;
  runningBytes = 0;

  constructor(
    connectionId: string,
    visit: Visit,
    { id, nodeId, run, holder }: Place,
    actions: MemberActions,
  ) {
    this.visit = visit;
    this.isResumed = visit.isAdmitted;
    this.id = id;
    this.nodeId = nodeId;
    this.run = run;
    this.holder = holder;
    this.connection = new Connection(connectionId, this, actions);
  }
}

/** `address` and `state` are getters, so that a list of connections as JSON does not show them to other clients. */
class Connection implements ActorConnection {
  readonly id: string;
  readonly userId: string | null;
  readonly info: unknown;
  readonly #member: Member;
  readonly #actions: MemberActions;

  constructor(id: string, member: Member, actions: MemberActions) {
    this.id = id;
    this.userId = member.visit.userId;
    this.info = JSON.parse(member.visit.info);
    this.#member = member;
    this.#actions = actions;
  }

  get address(): string | null {
    return this.#member.visit.address;
  }

  get state(): unknown {
    return JSON.parse(this.#member.visit.state);
  }

  readonly setState = (state: unknown): void => this.#actions.setState(this.#member, textOfState(state));
  readonly send = (data: string | Uint8Array): void => this.#actions.send(this.#member, data);
  readonly emit = (event: string, data: unknown): void => this.#actions.emit(this.#member, event, data);

  readonly close = (code: number = CLOSE.normal, reason = ""): void => {
    checkClose(code, reason);
    this.#actions.close(this.#member, [code, reason]);
  };
}

/** Throws `invalid-option` or `too-large`. */
function textOfState(state: unknown): string {
  const refusal = (code: FlotillaError["code"], why: string): FlotillaError =>
    new FlotillaError(code, `cannot set the state of a connection: ${why}`);
  const problem = jsonProblemOf(state ?? null);
  if (problem !== undefined) throw refusal("invalid-option", problem);
  const text = JSON.stringify(state ?? null);
  const bytes = utf8Length(text);
  if (bytes <= CONNECTION_STATE_BYTES_MAX) return text;
  const why =
    `it has ${bytes} bytes as JSON, and may have ${CONNECTION_STATE_BYTES_MAX}; keep the rest in the storage`;
  throw refusal("too-large", why);
}
