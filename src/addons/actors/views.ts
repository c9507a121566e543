/** Computes what each client of an instance may see, and has it sent. ../events/views.ts has the format. */
import { FlotillaError } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import { replyAfterView } from "../events/views.ts";
import type { ActorConnection } from "./actor.ts";
import type { Context } from "./context.ts";
import type { NumberedReply } from "./peers.ts";
import { changesFor, View } from "./view.ts";
import { MESSAGE_BYTES, type Owner, Viewer } from "./viewer.ts";

/** A view is kept as objects, and may also be kept as text. */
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

export class Views<Member extends { readonly connection: ActorConnection }> {
  /** Whether something has happened since the latest round. */
  isStale = false;
  readonly #context: Context;
  readonly #audience: Audience<Member>;
  readonly #view: ViewFunction;
  readonly #viewers = new Map<Member, Viewer<Member>>();
  readonly #owner: Owner<Member>;
  #round: number;
  #memoryBytes = 0;

  constructor(context: Context, audience: Audience<Member>, view: ViewFunction, epoch: number) {
    this.#context = context;
    this.#audience = audience;
    this.#view = view;
    this.#owner = {
      clock: context.clock,
      epoch,
      confirmed: (member, message) => audience.deliver([member], message, true),
      caughtUp: (viewer) => this.#send([viewer]),
    };
    this.#round = Math.floor(context.clock.wallTime());
  }

  /** `url` is the one to which the member has connected. */
  add(member: Member, url: string): void {
    this.#viewers.set(member, new Viewer(this.#owner, member, url));
  }

  remove(member: Member): void {
    const viewer = this.#viewers.get(member);
    if (viewer !== undefined) viewer.hasLeft = true;
    this.#viewers.delete(member);
  }

  /** Lets a reply that is due name the member's newest view, because that may be held back, or lost on its way. */
  nameIn(member: Member, [number, reply]: NumberedReply): NumberedReply {
    const view = this.#viewers.get(member)?.kept;
    if (view === undefined || typeof reply !== "string") return [number, reply];
    return [number, replyAfterView(reply, view.at, this.#owner.epoch)];
  }

  /** Computes all views. Returns the function that sends them, to be called once all writes so far are kept. */
  compute(): () => void {
    this.#round++;
    const viewers = [...this.#viewers.values()];
    const failures = new Map<Member[], unknown>();
    const groups = this.#view.length === 0 && viewers.length > 0
      ? [viewers]
      : viewers.map((viewer) => [viewer]);
    /** The new ones by their text, so that equal views are encoded once. An older one would let a client's `at` fall. */
    const fresh = groups.length > 1 ? new Map<string, View>() : undefined;
    // The views of two clients mostly differ in a few fields. The first is compared with its own of the last round.
    let previous = groups.length > 1 ? viewers[0]?.computed : undefined;
    for (const group of groups) {
      try {
        previous = this.#computeFor(group, previous, fresh);
      } catch (thrown) {
        failures.set(group.map(({ member }) => member), thrown);
      }
    }
    // Only now, or a `refresh()` in `view()` would have it run for ever.
    this.isStale = false;
    const views = viewers.map(({ computed }) => computed);
    let length = 0;
    for (const view of new Set(views)) length += view?.length ?? 0;
    this.#account(MEMORY_PER_CHARACTER * length);
    for (const [members, thrown] of failures) this.#audience.failed(members, thrown);
    return () => {
      for (const [at, viewer] of viewers.entries()) viewer.kept = views[at];
      this.#send(viewers);
    };
  }

  #computeFor(
    group: readonly Viewer<Member>[],
    similar: View | undefined,
    fresh: Map<string, View> | undefined,
  ): View {
    const [{ member, computed }] = group as [Viewer<Member>];
    let view = this.#viewOf(this.#view.length === 0 ? this.#view() : this.#view(member.connection), similar);
    if (computed?.equals(view) === true) view = computed;
    else if (fresh?.has(view.text) === true) view = fresh.get(view.text) as View;
    else fresh?.set(view.text, view);
    for (const viewer of group) viewer.computed = view;
    return view;
  }

  /** A view of `undefined`, as from a key that is not set yet, is null. */
  #viewOf(value: unknown, similar: View | undefined): View {
    if (isPromise(value)) throw new FlotillaError("invalid-option", "view() must not be asynchronous");
    const view = new View(value ?? null, this.#round, similar);
    const bytesMax = this.#context.cluster.node.options.messageBytesMax - MESSAGE_BYTES;
    if (!view.isLongerThan(bytesMax)) return view;
    throw new FlotillaError(
      "too-large",
      `a view may have ${bytesMax} bytes; show less, or raise messageBytesMax`,
    );
  }

  /** Clients that go from the same view to the same view, in the same format, share one message. */
  #send(viewers: readonly Viewer<Member>[]): void {
    const changes = { plain: changesFor("plain"), compact: changesFor("compact") };
    for (
      const [view, toView] of Map.groupBy(viewers.filter(({ isDue }) => isDue), ({ kept }) => kept as View)
    ) {
      for (const [base, fromBase] of Map.groupBy(toView, ({ sent }) => sent)) {
        for (const [format, group] of Map.groupBy(fromBase, ({ format }) => format)) {
          const message = view.messageAfter(base, this.#owner.epoch, format, changes[format]);
          const members = group.filter((viewer) => viewer.take(message)).map(({ member }) => member);
          if (members.length > 0) void this.#audience.deliver(members, message, false);
        }
      }
    }
  }

  #account(bytes: number): void {
    this.#context.memory.add(bytes - this.#memoryBytes);
    this.#memoryBytes = bytes;
  }

  end(): void {
    for (const member of this.#viewers.keys()) this.remove(member);
    this.#account(0);
  }
}
