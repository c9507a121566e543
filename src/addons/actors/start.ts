/** Makes the application's actor for a loaded instance, and runs its `onStart`. */
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Events } from "../events/contract.ts";
import type { AnyActor, Backing } from "./actor.ts";
import { missingFunction } from "./calls.ts";
import type { Commits } from "./commits.ts";
import { type Context, demandUpgradedPeers, settlesWithin } from "./context.ts";
import type { Handlers } from "./handlers.ts";
import type { Journal } from "./journal.ts";
import type { Kind } from "./kind.ts";
import type { Members } from "./members.ts";
import type { State } from "./state.ts";
import type { ViewFunction } from "./views.ts";

/** How long `onStart` may take, in ms. */
export const START_MS = 20_000;

/** The instance, as its start sees it. */
interface Owner extends Backing {
  readonly key: string;
  readonly journal: Journal;
  readonly state: State;
  readonly commits: Commits;
  readonly handlers: Handlers;
  readonly members: Members;
  events: Events | undefined;
}

/** Resolves with whether `onStart` was asynchronous. Rejects with `handler-failed` or `unsupported`. */
export async function startActor(
  context: Context,
  owner: Owner,
  kind: Kind,
  recovered: boolean,
): Promise<boolean> {
  const { state, commits, handlers, key } = owner;
  const { version } = kind.statics;
  const storedVersion = state.isEmpty ? version : state.version;
  if (version > state.version) {
    demandUpgradedPeers(context, `start the actor ${shown(key)}, whose class has a static version`);
    state.setVersion(version);
  }
  if (version > storedVersion) commits.pause();
  // Any record would keep the next instance from hearing of the loss, so none is written before `onStart` has.
  if (recovered) tidy(owner);
  construct(owner, kind);
  const started = new Promise((resolve) => handlers.run("onStart", [{ recovered, storedVersion }], resolve));
  const isAsynchronous = handlers.count > 0;
  if (isAsynchronous && !await settlesWithin(context.clock, START_MS, started)) {
    throw cannotStart(key, `onStart takes more than ${START_MS} ms`);
  }
  if (await started !== "succeeded") throw cannotStart(key, "onStart has failed");
  commits.resume();
  if (!recovered) {
    tidy(owner);
    state.changed();
  }
  return isAsynchronous;
}

function construct(owner: Owner, kind: Kind): void {
  const { key, state, handlers, members } = owner;
  const { events } = kind.statics;
  let actor: AnyActor & { readonly view?: ViewFunction };
  owner.events = events;
  try {
    actor = kind.create(owner);
  } catch (thrown) {
    handlers.failed("constructor", thrown);
    throw cannotStart(key, "its constructor has failed");
  }
  handlers.actor = actor;
  if (events === undefined) return;
  const missing = missingFunction(actor, events);
  if (missing !== undefined) throw cannotStart(key, missing);
  if (typeof actor.view === "function") {
    members.showViews(readOnly(state, actor, actor.view), owner.journal.epoch);
  }
}

/** The result has no parameter if all clients get the same. */
function readOnly(state: State, actor: AnyActor, view: ViewFunction): ViewFunction {
  const call: ViewFunction = (connection) => {
    state.isReadOnly = true;
    try {
      return view.call(actor, connection);
    } finally {
      state.isReadOnly = false;
    }
  };
  return takesNoArgument(view) ? () => call() : call;
}

/** `length` omits a parameter with a default, and a view that misses its connection may show what others must not see. */
function takesNoArgument(view: ViewFunction): boolean {
  const source = String(view);
  return view.length === 0 && /^[^(]*\(\s*\)/.test(source) && !/\barguments\b|\[native code\]/.test(source);
}

function cannotStart(key: string, why: string): FlotillaError {
  return new FlotillaError("handler-failed", `cannot start the actor ${shown(key)}: ${why}`);
}

function tidy({ state, journal, commits }: Owner): void {
  if (state.isEmpty !== journal.expires || commits.isOutgrown) state.changed();
  commits.purge();
}
