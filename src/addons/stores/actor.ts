/** Follows one actor, on a connection of its own. */
import { type ClientClose, type FlotillaClient, FlotillaError } from "../../client/mod.ts";
import { systemClock } from "../../lib/clock.ts";
import { shown } from "../../lib/errors.ts";
import { ACTOR_ERASED } from "../../lib/net/close_codes.ts";
import { within } from "../../lib/within.ts";
import { resultOf } from "../events/on_client.ts";
import { COMPACT_VIEWS, isViewMessage, ViewReader } from "../events/views.ts";
import { decode, encode } from "../events/wire.ts";
import type { ActorOptions, ActorState, Name, UsedActor } from "./contract.ts";
import { followConnection } from "./follow.ts";
import { errorOf } from "./refusal.ts";
import type { Follow, Session, Source } from "./session.ts";
import { asSameUser } from "./succession.ts";
import { type View, view } from "./views.ts";

export type { KindOf } from "../actors/typing.ts";

const CONNECTING: ActorState = { status: "connecting", view: undefined, error: null };
const CLOSED: ActorState = { ...CONNECTING, status: "closed" };
/** Stands for the page's own host while a path is resolved. */
const OWN_HOST = "ws://own.invalid";
/** How long a call that has its reply waits for its view while nothing arrives, in ms. The next connection brings a lost one. */
export const LOST_VIEW_MS = 10_000;

const readers = new WeakMap<FlotillaClient, ViewReader>();

export function actor<Instance>(
  session: Session,
  kind: string,
  name: Name,
  { path = "parties", onEvent }: ActorOptions<Instance>,
): View<UsedActor<Instance>> {
  const error = refusalOf(name);
  if (error !== undefined) {
    const refused: UsedActor<Instance> = {
      ...CLOSED,
      view: undefined,
      error,
      call: () => Promise.reject(error),
    };
    return view(session, [], () => refused);
  }
  const relative = `${path}/${kind}/${encodeURIComponent(name ?? "")}`;
  const sourceIn = (session: Session): Source<ActorState> => ({
    key: `actor ${relative}`,
    follow: followActor,
    connect: () => session.connectBeside((url) => beside(url, relative)),
  });
  const source = sourceIn(session);
  const isActive = Boolean(name) && !session.isSignedOut;
  const call = async (call: string, input?: unknown, options?: object): Promise<unknown> => {
    if (!name) throw new FlotillaError("invalid-option", "cannot call an actor that has no name yet");
    const request = encode({ call, data: input });
    return await asSameUser(session, (latest) => callActor(latest, sourceIn(latest), request, options));
  };
  const listen = (): () => void => {
    const { client, release } = session.borrow(source);
    const stop = client.on("message", (message) => {
      const { event, data } = isViewMessage(message)
        ? { event: undefined, data: undefined }
        : decode(message);
      if (typeof event === "string") onEvent?.({ event, data } as never);
    });
    return () => {
      stop();
      release();
    };
  };
  return view(
    session,
    isActive ? [source] : [],
    ([state = isActive ? CONNECTING : CLOSED]) => ({ ...state, call }) as UsedActor<Instance>,
    isActive && onEvent !== undefined ? listen : undefined,
  );
}

/** A node refuses other invalid names itself. These would not reach it: a URL resolves dots, even if they are percent-encoded. */
function refusalOf(name: Name): FlotillaError | undefined {
  if (!/^\.\.?$|\p{Surrogate}/u.test(name ?? "")) return undefined;
  const why = 'a URL cannot have ".", ".." or half a character in its path; choose another name';
  return new FlotillaError("invalid-option", `cannot connect to the actor ${shown(name)}: ${why}`);
}

async function callActor(
  session: Session,
  source: Source<ActorState>,
  request: string,
  options: object | undefined,
): Promise<unknown> {
  const { client, release } = session.borrow(source);
  try {
    const state = session.stateOf(source);
    if (state?.status === "closed") throw state.error;
    const reply = await client.request(request, options);
    await viewOf(reply, client);
    return resultOf(reply);
  } finally {
    // The caller expects the view that its call has changed.
    session.flush();
    release();
  }
}

/** Resolves when the client has the view that the reply names, or will not get it soon. */
async function viewOf(reply: unknown, client: FlotillaClient): Promise<void> {
  const reader = readers.get(client) as ViewReader;
  for (let isComing = true; isComing && reader.isBehind(reply);) {
    const stops: (() => void)[] = [];
    const arrival = new Promise<boolean>((resolve) => {
      stops.push(client.on("close", () => resolve(false)));
      stops.push(client.on("message", (message) => isViewMessage(message) && resolve(true)));
    });
    isComing = await within(systemClock, LOST_VIEW_MS, arrival, () => false);
    for (const stop of stops) stop();
  }
}

/** Resolves `path` against the URL of the provider, and keeps its query, which may sign the user in. Asks for compact views. */
function beside(url: string | URL, path: string): string {
  const base = new URL(url, OWN_HOST);
  const { href } = new URL(`${path}${base.search}${base.search === "" ? "?" : "&"}${COMPACT_VIEWS}`, base);
  return href.startsWith(OWN_HOST) ? href.slice(OWN_HOST.length) : href;
}

const followActor: Follow<ActorState> = (client, changed) => {
  const reader = new ViewReader();
  readers.set(client, reader);
  const connection = followConnection(client, changed);
  let error: FlotillaError | null = null;
  const closed = (close: ClientClose): void => {
    error = errorOf(close);
    if (close.reason === ACTOR_ERASED) reader.view = undefined;
    changed();
  };
  const stops = [
    connection.stop,
    client.on("disconnect", closed),
    client.on("close", closed),
    client.on("message", (message) => {
      if (!isViewMessage(message)) return;
      const before = reader.view;
      reader.read(message);
      if (reader.view !== before) changed();
    }),
  ];
  return {
    state() {
      const { status, error: refusal } = connection.state();
      return { status, view: reader.view, error: status === "connected" ? null : refusal ?? error };
    },
    stop: () => stops.forEach((stop) => stop()),
  };
};
