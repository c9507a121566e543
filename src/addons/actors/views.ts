/** Computes what each client of an instance may see, and sends the changes. ../events/views.ts has the format. */
import { FlotillaError } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import { sizeOf } from "../../protocol/contract.ts";
import { replyAfterView } from "../events/views.ts";
import type { ActorConnection } from "./actor.ts";
import type { Context } from "./context.ts";
import { patchBetween } from "./patches.ts";
import type { NumberedReply } from "./peers.ts";

/** A shorter view is always sent whole, because a patch would save little. */
const PATCHED_LENGTH_MIN = 256;
/** After so many bytes of views, a client is asked to confirm one. After twice as many, it skips views until it has. */
export const VIEW_WINDOW_BYTES = 65_536;
/** What a message counts in that window besides its length. */
const MESSAGE_BYTES = 64;
/** A view is kept as text, and may also be kept as objects. */
const MEMORY_PER_CHARACTER = 4;

/** The application's `view()`. Without a parameter, it is the same for all clients. */
export type ViewFunction = (connection?: ActorConnection) => unknown;

/** The connections of an instance, as its views see them. */
export interface Audience<Member> {
  /** Resolves when the members have the message or have missed it. */
  deliver(members: readonly Member[], text: string, mustConfirm: boolean): Promise<unknown>;
  /** Must close the members, which cannot get a view. */
  failed(members: readonly Member[], thrown: unknown): void;
}

class View {
  readonly text: string;
  /** The number of the round in which it was computed. */
  readonly at: number;
  #value: unknown;

  constructor(text: string, at: number) {
    this.text = text;
    this.at = at;
  }

  /** Returns the message for a client that has `base`. */
  messageAfter(base: View | undefined, epoch: number): string {
    const { text, at } = this;
    const hasSameShape = text[0] === base?.text[0] && (text[0] === "{" || text[0] === "[");
    if (base !== undefined && hasSameShape && text.length >= PATCHED_LENGTH_MIN) {
      const patch = JSON.stringify(patchBetween(base.#parsed, this.#parsed));
      if (patch.length < text.length) return `{"patch":${patch},"from":${base.at},"at":${at}}`;
    }
    return `{"view":${text},"at":${at},"epoch":${epoch}}`;
  }

  get #parsed(): object {
    this.#value ??= JSON.parse(this.text);
    return this.#value as object;
  }
}

interface Viewer<Member> {
  readonly member: Member;
  /** The view that was last computed, the newest whose record is kept, and the last that was sent. */
  computed: View | undefined;
  kept: View | undefined;
  sent: View | undefined;
  unconfirmedBytes: number;
  isConfirming: boolean;
  /** Set while the client waits for a reply, which must not overtake the view that its call has changed. */
  isWaiting: boolean;
}

export class Views<Member extends { readonly connection: ActorConnection }> {
  /** Whether something has happened since the latest round. */
  isStale = false;
  readonly #context: Context;
  readonly #audience: Audience<Member>;
  readonly #view: ViewFunction;
  readonly #viewers = new Map<Member, Viewer<Member>>();
  readonly #epoch: number;
  #round: number;
  #memoryBytes = 0;

  constructor(context: Context, audience: Audience<Member>, view: ViewFunction, epoch: number) {
    this.#context = context;
    this.#audience = audience;
    this.#view = view;
    this.#epoch = epoch;
    this.#round = Math.floor(context.clock.wallTime());
  }

  add(member: Member): void {
    this.#viewers.set(member, {
      member,
      computed: undefined,
      kept: undefined,
      sent: undefined,
      unconfirmedBytes: 0,
      isConfirming: false,
      isWaiting: false,
    });
  }

  remove(member: Member): void {
    this.#viewers.delete(member);
  }

  awaitsReply(member: Member): void {
    const viewer = this.#viewers.get(member);
    if (viewer !== undefined) viewer.isWaiting = true;
  }

  /** Lets a reply that is due name the member's latest view, because that may have been lost on its way. */
  nameIn(member: Member, [number, reply]: NumberedReply): NumberedReply {
    const view = this.#viewers.get(member)?.sent;
    if (view === undefined || typeof reply !== "string") return [number, reply];
    return [number, replyAfterView(reply, view.at, this.#epoch)];
  }

  /** Computes all views. Returns the function that sends them, to be called once all writes so far are kept. */
  compute(): () => void {
    this.isStale = false;
    this.#round++;
    const viewers = [...this.#viewers.values()];
    const failures = new Map<Member[], unknown>();
    /** By text, so that equal views are encoded once. */
    const views = new Map<string, View>();
    const groups = this.#view.length === 0 && viewers.length > 0
      ? [viewers]
      : viewers.map((viewer) => [viewer]);
    for (const group of groups) {
      try {
        this.#computeFor(group, views);
      } catch (thrown) {
        failures.set(group.map(({ member }) => member), thrown);
      }
    }
    this.#account(views.keys().reduce((sum, text) => sum + MEMORY_PER_CHARACTER * text.length, 0));
    const results = viewers.map((viewer) => ({ viewer, view: viewer.computed, isWaiting: viewer.isWaiting }));
    for (const viewer of viewers) viewer.isWaiting = false;
    for (const [members, thrown] of failures) this.#audience.failed(members, thrown);
    return () => {
      for (const { viewer, view } of results) viewer.kept = view;
      const due = results.filter(({ viewer, isWaiting }) => isWaiting || hasRoom(viewer));
      this.#send(due.map(({ viewer }) => viewer));
    };
  }

  #computeFor(group: readonly Viewer<Member>[], views: Map<string, View>): void {
    const [{ member, computed }] = group as [Viewer<Member>];
    const text = this.#textOf(this.#view.length === 0 ? this.#view() : this.#view(member.connection));
    const view = computed?.text === text ? computed : views.get(text) ?? new View(text, this.#round);
    views.set(text, view);
    for (const viewer of group) viewer.computed = view;
  }

  #textOf(value: unknown): string {
    if (isPromise(value)) throw new FlotillaError("invalid-option", "view() must not be asynchronous");
    const text = JSON.stringify(value) ?? "null";
    const bytesMax = this.#context.cluster.node.options.messageBytesMax - MESSAGE_BYTES;
    if (3 * text.length <= bytesMax || sizeOf(text) <= bytesMax) return text;
    throw new FlotillaError(
      "too-large",
      `a view may have ${bytesMax} bytes; show less, or raise messageBytesMax`,
    );
  }

  /** Clients that go from the same view to the same view share one message. */
  #send(viewers: readonly Viewer<Member>[]): void {
    const behind = viewers.filter(({ kept, sent }) => kept !== sent);
    for (const [view, toView] of Map.groupBy(behind, ({ kept }) => kept as View)) {
      for (const [base, group] of Map.groupBy(toView, ({ sent }) => sent)) {
        this.#sendTo(group, view, view.messageAfter(base, this.#epoch));
      }
    }
  }

  #sendTo(viewers: readonly Viewer<Member>[], view: View, message: string): void {
    const together: Member[] = [];
    for (const viewer of viewers) {
      viewer.sent = view;
      viewer.unconfirmedBytes += message.length + MESSAGE_BYTES;
      // It goes alone, because a delivery to several ends only with the slowest.
      if (viewer.unconfirmedBytes >= VIEW_WINDOW_BYTES && !viewer.isConfirming) {
        void this.#confirm(viewer, message);
      } else together.push(viewer.member);
    }
    if (together.length > 0) void this.#audience.deliver(together, message, false);
  }

  async #confirm(viewer: Viewer<Member>, message: string): Promise<void> {
    const bytes = viewer.unconfirmedBytes;
    viewer.isConfirming = true;
    await this.#audience.deliver([viewer.member], message, true);
    viewer.isConfirming = false;
    viewer.unconfirmedBytes -= bytes;
    if (this.#viewers.has(viewer.member)) this.#send([viewer]);
  }

  #account(bytes: number): void {
    this.#context.memory.add(bytes - this.#memoryBytes);
    this.#memoryBytes = bytes;
  }

  end(): void {
    this.#viewers.clear();
    this.#account(0);
  }
}

function hasRoom({ isConfirming, unconfirmedBytes }: Viewer<unknown>): boolean {
  return !isConfirming || unconfirmedBytes < 2 * VIEW_WINDOW_BYTES;
}
