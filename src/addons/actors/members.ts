import { ABNORMAL, CLOSE } from "../../lib/net/close_codes.ts";
import type { ActorConnection } from "./actor.ts";
import { eventText } from "./calls.ts";
import type { Commits } from "./commits.ts";
import type { Sender, Visit } from "./contents.ts";
import { type Context, settlesWithin } from "./context.ts";
import type { Handlers } from "./handlers.ts";
import type { Holding } from "./holding.ts";
import type { Life } from "./life.ts";
import { Member, type MemberActions } from "./member.ts";
import type { Closing, Hello } from "./peers.ts";
import type { Found } from "./roll_call.ts";
import type { Screening } from "./screening.ts";
import type { Message, Sending } from "./sending.ts";
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";
import { type ViewFunction, Views } from "./views.ts";

/** How long a connection's messages wait for `onConnect`, in ms. */
export const GREETING_MS = 10_000;
const FAILED: Closing = [CLOSE.internal, "a handler failed"];
const NO_VIEW: Closing = [CLOSE.internal, "the view of the actor failed"];
const AFTER_LOSS: Closing = [CLOSE.tryAgainLater, "the store may have lost writes of the actor"];
const GONE: Closing = [ABNORMAL, "its node has gone"];
const NOWHERE = { id: "", nodeId: "", run: "" };

interface Parts {
  readonly life: Life;
  readonly turn: Turn;
  readonly holding: Holding;
  readonly handlers: Handlers;
  readonly state: State;
  readonly commits: Commits;
  readonly sending: Sending;
  readonly screening: Pick<Screening, "events">;
}

interface MemberEvents {
  /** Called when the application has changed the state of a connection. */
  wrote(): void;
}

/**
 * The connections of an instance, from `onConnect` to `onClose`. The state has their numbers and their visits, also of
 * those that this instance has not met.
 */
export class Members {
  /** Undefined unless the actor has a view. */
  views: Views<Member> | undefined;
  readonly #context: Context;
  readonly #parts: Parts;
  readonly #events: MemberEvents;
  /** Those that are not closed, by connectionId. */
  readonly #members = new Map<string, Member>();
  readonly #actions: MemberActions = {
    send: (member, data) => this.#sendTo(member, data),
    emit: (member, event, data) => this.#sendTo(member, eventText(this.#parts.screening.events, event, data)),
    close: (member, closing) => this.#closeForActor(member, closing),
    setState: (member, state) => this.#setState(member, state),
  };
  /** The member whose `onConnect` is in its synchronous part. */
  #greeted: Member | undefined;
  /** The members without admission that the running code has looked up, with what it has sent them since. */
  #lookedUp: Map<Member, Message[]> | undefined;
  #isAfterLoss = false;

  constructor(context: Context, parts: Parts, events: MemberEvents) {
    this.#context = context;
    this.#parts = parts;
    this.#events = events;
  }

  get size(): number {
    return this.#members.size;
  }

  list(): ActorConnection[] {
    const members = [...this.#members.values()].filter(({ hasMissed }) => !hasMissed);
    return members.map((member) => this.#lookUp(member));
  }

  get(id: string): ActorConnection | undefined {
    const member = this.#members.get(id);
    return member?.hasMissed === false ? this.#lookUp(member) : undefined;
  }

  /** Returns the member of an attachment. */
  of(id: string): Member | undefined {
    return this.#members.get(this.#parts.state.senders.get(id)?.connectionId ?? "");
  }

  /** Must be called before the first connection is met. */
  showViews(view: ViewFunction, epoch: number): void {
    this.views = new Views<Member>(
      this.#context,
      {
        deliver: (members, text, mustConfirm) => this.#parts.sending.deliver(members, text, mustConfirm),
        failed: (members, thrown) => {
          this.#parts.handlers.failed("view", thrown);
          for (const member of members) this.close(member, NO_VIEW);
        },
      },
      view,
      epoch,
    );
  }

  // --- Arriving ---

  /** Closes all connections of earlier instances, because what these have acknowledged may be gone. */
  closeAfterLoss(): void {
    const { state } = this.#parts;
    this.#isAfterLoss = true;
    for (const [id, sender] of state.senders) {
      if (sender.closing === null) state.setSender(id, { ...sender, closing: AFTER_LOSS }, false);
    }
  }

  /** Makes connections visible to `onStart`. Nothing of them is kept until they are met. */
  expect(found: readonly Found[]): void {
    for (const [nodeId, hello] of found) {
      if (this.#closingOf(hello) === null) this.#newMember(hello, nodeId);
    }
  }

  /** Takes in several attachments, and then calls `onConnect` for the new ones. Returns a promise while one of those runs. */
  meet(found: readonly Found[]): Promise<unknown> | undefined {
    const entered = found.map(([nodeId, hello]) => ({ member: this.#enter(nodeId, hello), hello }));
    const greetings = entered.flatMap(({ member, hello }) => (member && this.#greeting(member, hello)) ?? []);
    return greetings.length === 0 ? undefined : Promise.all(greetings);
  }

  /** Returns the id under which the state lists a connection. After a move, that is the id of its earlier attachment. */
  #listedAs({ id, connectionId, hasMoved }: Hello): string | undefined {
    const { senders } = this.#parts.state;
    if (senders.has(id)) return id;
    return hasMoved
      ? senders.keys().find((each) => senders.get(each)?.connectionId === connectionId)
      : undefined;
  }

  /** Returns null if the connection is open. */
  #closingOf(hello: Hello): Closing | null {
    const id = this.#listedAs(hello);
    if (id !== undefined) return (this.#parts.state.senders.get(id) as Sender).closing;
    return hello.hasMoved && this.#isAfterLoss ? AFTER_LOSS : null;
  }

  #enter(nodeId: string, hello: Hello): Member | undefined {
    const { state } = this.#parts;
    const { id, connectionId, run } = hello;
    const known = state.senders.get(id);
    if (known === undefined && hello.wasAdmitted) return undefined;
    const listedAs = this.#listedAs(hello);
    const closing = this.#closingOf(hello);
    const member = closing === null
      ? this.#members.get(connectionId) ?? this.#newMember(hello, nodeId)
      : undefined;
    if (listedAs !== undefined && listedAs !== id) state.setSender(listedAs, null, true);
    if (known?.run !== run) {
      state.setSender(id, { connectionId, run, handled: known?.handled ?? 0, closing }, true);
    }
    if (member === undefined) return undefined;
    member.id = id;
    member.nodeId = nodeId;
    return member;
  }

  #newMember(hello: Hello, nodeId: string): Member {
    const { id, connectionId, userId, address = null, holder, run, hasMoved, info = "null" } = hello;
    const { state, holding } = this.#parts;
    const earlier = state.visits.get(connectionId);
    const isAdmitted = earlier?.isAdmitted ?? (hasMoved || state.senders.has(id));
    const visit: Visit = { isAdmitted, userId, address, info, state: earlier?.state ?? "null" };
    const member = new Member(connectionId, visit, { id, nodeId, run, holder }, this.#actions);
    this.#members.set(connectionId, member);
    holding.join(holder);
    return member;
  }

  /** Has `onConnect` called once. Returns a promise until that has ended, or has taken too long. */
  #greeting(member: Member, hello: Hello): Promise<void> | undefined {
    if (member.phase === "expected" && member.greeting === undefined) {
      const { promise, resolve } = Promise.withResolvers<void>();
      member.greeting = promise;
      void this.#parts.turn.next(() =>
        this.#greet(member, hello, () => {
          member.greeting = undefined;
          resolve();
        })
      );
    }
    if (member.greeting === undefined || member.phase === "closed") return undefined;
    return settlesWithin(this.#context.clock, GREETING_MS, member.greeting).then((hasEnded) => {
      if (!hasEnded) this.close(member, FAILED);
    });
  }

  #greet(member: Member, { url, headers }: Hello, ended: () => void): void {
    const { life, handlers } = this.#parts;
    // An earlier `onConnect` may have closed it, or ended the instance.
    if (member.phase !== "expected" || life.is("stopping") || handlers.actor === undefined) return ended();
    member.phase = "greeting";
    this.#noteVisit(member);
    this.#greeted = member;
    handlers.run(
      "onConnect",
      [member.connection, { request: new Request(url, { headers }), resumed: member.isResumed }],
      (outcome) => {
        if (outcome === "failed") this.closeAsFailed(member);
        if (outcome === "succeeded" && member.phase === "greeting") this.#admit(member, url);
        ended();
      },
      { holder: member.holder, bytes: 0 },
    );
    this.#greeted = undefined;
  }

  #admit(member: Member, url: string): void {
    member.phase = "admitted";
    member.visit = { ...member.visit, isAdmitted: true };
    this.#noteVisit(member);
    this.views?.add(member, url);
    this.#parts.sending.admit(member);
  }

  /** Only a later `onClose` needs to know who the client was, so nothing of that is stored for a class without one. */
  #noteVisit({ phase, visit, connection: { id } }: Member): void {
    const { state, handlers } = this.#parts;
    const earlier = state.visits.get(id);
    if (phase === "closed" || (phase === "expected" && earlier === undefined)) return;
    const noted = handlers.actor?.onClose === undefined
      ? { ...visit, userId: null, address: null, info: "null" }
      : visit;
    if (JSON.stringify(noted) !== JSON.stringify(earlier)) state.setVisit(id, noted);
  }

  #setState(member: Member, text: string): void {
    const { state, turn } = this.#parts;
    const put = (json: string): void => {
      member.visit = { ...member.visit, state: json };
      this.#noteVisit(member);
    };
    const before = member.visit.state;
    state.demandWritable();
    turn.onUndo(() => put(before), `connection ${member.connection.id}`);
    put(text);
    this.#events.wrote();
  }

  // --- Sending ---

  broadcast(data: string | Uint8Array, without: readonly string[]): void {
    const members = [...this.#members.values()].filter((member) =>
      isAddressed(member) && !without.includes(member.connection.id)
    );
    this.#parts.sending.send(members, data);
  }

  emit(event: string, data: unknown): void {
    this.broadcast(eventText(this.#parts.screening.events, event, data), []);
  }

  /**
   * Before its admission, a client only gets what its own `onConnect` sends it. After an `await`, nothing tells which
   * handler sends. It then counts as another one if it has just looked the connection up.
   */
  #sendTo(member: Member, data: string | Uint8Array): void {
    const { sending, turn } = this.#parts;
    const message = sending.send(isAddressed(member) ? [member] : [], data);
    if (message === undefined || member.phase === "admitted") return;
    const sentSinceLookUp = turn.isInside ? undefined : this.#lookedUp?.get(member);
    message.isGreeting = turn.isInside ? this.#greeted === member : sentSinceLookUp === undefined;
    sentSinceLookUp?.push(message);
  }

  #lookUp(member: Member): ActorConnection {
    if (member.phase === "admitted" || this.#lookedUp?.has(member) === true) return member.connection;
    if (this.#lookedUp === undefined) queueMicrotask(() => this.#lookedUp = undefined);
    (this.#lookedUp ??= new Map()).set(member, []);
    return member.connection;
  }

  /** Settles when the messages to the members have arrived, or have failed to. */
  delivered(): Promise<unknown> {
    return Promise.all(Array.from(this.#members.values(), ({ delivery }) => delivery));
  }

  // --- Leaving ---

  /** What is sent together with a refusal explains it, as in a room that `onConnect` has counted and found full. */
  #closeForActor(member: Member, closing: Closing): void {
    for (const message of this.#lookedUp?.get(member) ?? []) message.isGreeting = true;
    this.close(member, closing);
  }

  /** For `handled`, see `close()`. */
  closeAsFailed(member: Member, handled?: number): void {
    const { isDropped, closingFor } = this.#parts.turn;
    this.close(member, isDropped && closingFor !== undefined ? closingFor(member.holder) : FAILED, handled);
  }

  /** With `handled`, the later messages count as not taken. A close stays even if the handler that has asked for it fails. */
  close(member: Member, closing: Closing, handled: number = Infinity): void {
    const { state, commits, sending } = this.#parts;
    const { connection, id, run } = member;
    if (member.phase === "closed") return;
    // One that is only expected has no sender yet.
    const sender = state.senders.get(id) ?? { connectionId: connection.id, run, handled: 0 };
    state.setSender(id, { ...sender, handled: Math.min(handled, sender.handled), closing }, true);
    this.#remove(member, closing);
    commits.hold(() => sending.pokeAfterMessages(member));
  }

  /** Forgets an attachment that has ended. */
  leave(id: string, closing: Closing): void {
    const { state } = this.#parts;
    const sender = state.senders.get(id);
    if (sender === undefined) return;
    const member = this.#members.get(sender.connectionId);
    state.setSender(id, null, true);
    if (member?.id === id) this.#remove(member, closing);
    else if (member === undefined && sender.closing === null) {
      this.#endEarlierVisit(sender.connectionId, closing);
    }
  }

  /** Ends the connections of a node whose run has ended. */
  dropRun(run: string): void {
    for (const [id, sender] of this.#parts.state.senders) if (sender.run === run) this.leave(id, GONE);
  }

  /** Has `onClose` called for what earlier instances have closed without it, and for the attachments that are `gone`. */
  endEarlierVisits(gone: readonly string[], found: readonly Found[]): void {
    const { senders, visits } = this.#parts.state;
    const closings = new Map(senders.values().map(({ connectionId, closing }) => [connectionId, closing]));
    for (const connectionId of visits.keys()) {
      const closing = closings.get(connectionId);
      if (closing !== null && !this.#members.has(connectionId)) {
        this.#endEarlierVisit(connectionId, closing ?? GONE);
      }
    }
    const here = new Set(found.map(([, { connectionId }]) => connectionId));
    for (const id of gone) if (!here.has(senders.get(id)?.connectionId ?? "")) this.leave(id, GONE);
  }

  #endEarlierVisit(connectionId: string, closing: Closing): void {
    const { turn, state } = this.#parts;
    turn.later(() => {
      const visit = state.visits.get(connectionId);
      if (visit === undefined) return;
      const member = new Member(connectionId, visit, NOWHERE, this.#actions);
      member.phase = "closed";
      this.#endVisit(member, closing);
    });
  }

  #remove(member: Member, closing: Closing): void {
    const { turn, state, holding, sending } = this.#parts;
    const { connection, phase, greeting } = member;
    member.phase = "closed";
    this.#members.delete(connection.id);
    this.views?.remove(member);
    holding.leave(member.holder);
    sending.refuse(member);
    // The end of the instance must still tell it to look for the next one.
    turn.onDrop(() => {
      member.phase = phase;
      this.#members.set(connection.id, member);
    });
    if (phase === "expected" && !member.isResumed && !state.visits.has(connection.id)) return;
    const endVisit = (): void => turn.later(() => this.#endVisit(member, closing));
    if (greeting === undefined) endVisit();
    else void greeting.then(endVisit);
  }

  /** Calls `onClose`, unless this instance keeps no more writes. The visit then stays for the next one. */
  #endVisit({ connection }: Member, closing: Closing): void {
    const { state, commits, handlers, turn } = this.#parts;
    if (handlers.actor === undefined || commits.refusal !== undefined) return;
    state.setVisit(connection.id, null);
    handlers.run("onClose", [connection, ...closing], () => {
      // The next instance would only fail in the same way.
      if (turn.isDropped) state.setVisit(connection.id, null);
    });
  }

  /** Makes the members look for the next host. */
  end(): void {
    for (const member of this.#members.values()) {
      member.phase = "closed";
      this.#parts.sending.poke(member);
    }
    this.#members.clear();
    this.views?.end();
  }
}

/** A new client gets nothing from before its `onConnect`. */
function isAddressed({ phase, isResumed }: Member): boolean {
  return phase === "expected" ? isResumed : phase !== "closed";
}
