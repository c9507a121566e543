/** Makes the application's actor for a loaded instance, and runs its `onStart`. */
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { AnyActor, Backing } from "./actor.ts";
import type { Alarms } from "./alarms.ts";
import { missingFunction } from "./calls.ts";
import type { Commits } from "./commits.ts";
import { type Context, settlesWithin } from "./context.ts";
import type { Handlers } from "./handlers.ts";
import type { Journal } from "./journal.ts";
import type { Kind } from "./kind.ts";
import type { Members } from "./members.ts";
import type { Screening } from "./screening.ts";
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";
import type { ViewFunction } from "./views.ts";

/** How long `onStart` may take, in ms. */
export const START_MS = 20_000;

/** The parts of the instance, which also backs the application's actor. */
interface Parts extends Backing {
  readonly key: string;
  readonly journal: Journal;
  readonly turn: Turn;
  readonly handlers: Handlers;
  readonly state: State;
  readonly commits: Commits;
  readonly screening: Screening;
  readonly members: Members;
  readonly alarms: Alarms;
}

interface Occasion {
  /** See `StartContext`. */
  readonly recovered: boolean;
  /** See `Need`. */
  readonly isForAlarm: boolean;
}

/** Resolves with whether `onStart` was asynchronous. Rejects with `handler-failed`. */
export async function startActor(
  context: Context,
  parts: Parts,
  kind: Kind,
  { recovered, isForAlarm }: Occasion,
): Promise<boolean> {
  const { state, commits, handlers, alarms, turn, key } = parts;
  const { version } = kind.statics;
  const storedVersion = state.isEmpty ? version : state.version;
  if (version > state.version) state.setVersion(version);
  if (version > storedVersion) commits.pause();
  // Any record would keep the next instance from hearing of the loss, so none is written before `onStart` has.
  if (recovered) tidy(parts);
  alarms.starting(isForAlarm);
  const { promise: started, resolve } = Promise.withResolvers();
  const isAsynchronous = await turn.next(() => {
    construct(parts, kind);
    handlers.run("onStart", [{ recovered, storedVersion }], resolve);
    return handlers.count > 0;
  });
  if (isAsynchronous && !await settlesWithin(context.clock, START_MS, started)) {
    throw cannotStart(key, `onStart takes more than ${START_MS} ms`);
  }
  if (await started !== "succeeded") throw cannotStart(key, "onStart has failed");
  alarms.started();
  commits.resume();
  if (!recovered) {
    tidy(parts);
    state.changed();
  }
  return isAsynchronous;
}

function construct(parts: Parts, kind: Kind): void {
  const { key, turn, state, handlers, screening, members } = parts;
  const { events, version } = kind.statics;
  let actor: AnyActor & { readonly view?: ViewFunction };
  screening.events = events;
  screening.version = version;
  try {
    actor = turn.attempt(() => kind.create(parts));
  } catch (thrown) {
    handlers.failed("constructor", thrown);
    throw cannotStart(key, "its constructor has failed");
  }
  handlers.actor = actor;
  if (events === undefined) return;
  const missing = missingFunction(actor, events);
  if (missing !== undefined) throw cannotStart(key, missing);
  if (typeof actor.view === "function") {
    members.showViews(readOnly(state, actor, actor.view), parts.journal.epoch);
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

function tidy({ state, journal, commits }: Parts): void {
  if (state.isEmpty !== journal.expires || commits.isOutgrown) state.changed();
  commits.purge();
}
