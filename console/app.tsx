import { type JSX, render } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { Overview } from "../src/node/observe/contract.ts";
import { Actor, Actors } from "./actors.tsx";
import { setToken, token, usePolled } from "./api.ts";
import { Channel, Channels, Connection, Connections, User } from "./clients.tsx";
import { ClusterView } from "./cluster.tsx";
import { type Moment, withMoment } from "./moments.ts";
import { Documents, SharedDocument } from "./documents.tsx";
import { Histories } from "./histories.tsx";
import { Problem, Right } from "./parts.tsx";
import { Log, Logs, State, StateValue } from "./stores.tsx";

/** For each part of the console: its list, and its view of one name. */
const VIEWS: Record<
  string,
  [(props: { overview: Overview }) => JSX.Element, ((props: { name: string }) => JSX.Element)?]
> = {
  connections: [Connections, Connection],
  users: [Connections, User],
  channels: [Channels, Channel],
  histories: [Histories, Channel],
  actors: [Actors, Actor],
  documents: [Documents, SharedDocument],
  logs: [Logs, Log],
  state: [State, StateValue],
};

/** The parts that each right can use. */
const PARTS: Record<Overview["right"], string[]> = {
  send: [],
  monitor: ["Cluster"],
  read: ["Cluster", "Connections", "Channels", "Actors", "Documents", "Logs", "State"],
  all: ["Cluster", "Connections", "Channels", "Histories", "Actors", "Documents", "Logs", "State"],
};

/** Actors and documents are offered only if a node has them. */
function partsOf(overview: Overview | undefined): string[] {
  const addons = overview?.nodes.flatMap(({ report }) => report?.addons ?? []) ?? [];
  const isOffered: Record<string, boolean> = {
    Actors: addons.includes("actors"),
    Documents: addons.includes("documents"),
  };
  return PARTS[overview?.right ?? "monitor"].filter((each) => isOffered[each] ?? true);
}

function routeOf(hash: string): [string, string] {
  const [view = "", name = ""] = hash.slice(1).split("/");
  try {
    return [Object.hasOwn(VIEWS, view) ? view : "cluster", decodeURIComponent(name)];
  } catch {
    return [view, ""];
  }
}

function Console({ signIn }: { signIn(token: string): void }): JSX.Element {
  const [[view, name], setRoute] = useState(routeOf(location.hash)),
    [moments, setMoments] = useState<Moment[]>([]);
  const loaded = usePolled<Overview>(
    "overview",
    1_000,
    (answer) => setMoments((old) => withMoment(old, answer)),
  );
  useEffect(() => {
    const follow = (): void => setRoute(routeOf(location.hash));
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  const { answer, error } = loaded, [List, One] = VIEWS[view] ?? [];
  if (error?.status === 401 || error?.status === 403) {
    return (
      <form
        class="sign-in"
        onSubmit={(
          event,
        ) => (event.preventDefault(), signIn(event.currentTarget.querySelector("input")?.value ?? ""))}
      >
        <h1>Flotilla</h1>
        <input type="password" aria-label="API token" placeholder="API token" required autofocus />
        <button type="submit">Open the console</button>
        {(error.status === 403 || token()) && (
          <p role="alert">{error.status === 403 ? error.message : "The node does not accept this token."}</p>
        )}
      </form>
    );
  }
  return (
    <Right.Provider value={answer?.right ?? "read"}>
      <header>
        <h1>Flotilla</h1>
        <nav>
          {partsOf(answer).map((each) => (
            <a
              key={each}
              href={`#${each.toLowerCase()}`}
              aria-current={each.toLowerCase() === view.replace("users", "connections") ? "page" : undefined}
            >
              {each}
            </a>
          ))}
        </nav>
        {token() && <button type="button" onClick={() => signIn("")}>Sign out</button>}
      </header>
      <main class={error ? "stale" : ""}>
        <Problem of={loaded} />
        {answer && (!List
          ? <ClusterView overview={answer} moments={moments} />
          : One && name
          ? <One key={view + name} name={name} />
          : <List key={view} overview={answer} />)}
      </main>
    </Right.Provider>
  );
}

function App(): JSX.Element {
  const [attempt, setAttempt] = useState(0);
  return <Console key={attempt} signIn={(given) => (setToken(given), setAttempt(attempt + 1))} />;
}

render(<App />, document.body);
