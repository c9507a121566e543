import { FlotillaProvider, useConnection } from "flotilla/react";
import { type ReactElement, StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import { accountChanges, freshToken, SignedOut, signIn, signOut } from "./account.ts";
import { Assistant } from "./assistant.tsx";
import { Composer } from "./composer.tsx";
import { Fleet } from "./fleet.tsx";
import { Mentions } from "./mentions.tsx";
import { Room } from "./room.tsx";

const ROOMS = ["harbour", "engine-room", "galley"];

function App(): ReactElement {
  const [isSignedOut, setIsSignedOut] = useState(false);
  const token = (): Promise<string> =>
    freshToken().catch((error) => {
      if (error instanceof SignedOut) setIsSignedOut(true);
      throw error;
    });
  if (isSignedOut) {
    return (
      <div className="door">
        <h1>Flotilla chat</h1>
        <p>Three servers, and you will not notice.</p>
        <Composer label="Your name" action="Sign in" onSubmit={signIn} />
      </div>
    );
  }
  // If a token names another user, the provider starts anew, and so does all that is inside it.
  return (
    <FlotillaProvider token={token}>
      <Chat />
    </FlotillaProvider>
  );
}

function Chat(): ReactElement {
  const { status, userId, reconnect } = useConnection();
  const [room, setRoom] = useState("harbour"), [hasFailed, setHasFailed] = useState(false);
  if (status === "closed") {
    return (
      <div className="door">
        <p role="alert">The server has ended the connection.</p>
        <button type="button" onClick={reconnect}>Connect again</button>
      </div>
    );
  }
  if (userId === null) return <p className="door">Connecting …</p>;
  return (
    <main>
      <nav>
        <h1>Flotilla chat</h1>
        <div className="rooms">
          {ROOMS.map((each) => (
            <button
              key={each}
              type="button"
              aria-current={each === room}
              onClick={() => setRoom(each)}
            >
              # {each}
            </button>
          ))}
        </div>
        <Mentions />
        <Fleet />
        <p role="status" className={status}>
          <b>{userId}</b> {status !== "connected" && "offline"}
        </p>
        <button type="button" onClick={() => signOut().catch(() => setHasFailed(true))}>
          Sign out
        </button>
        {hasFailed && <div role="alert">Could not sign out.</div>}
      </nav>
      <Room key={room} room={room} user={userId} />
      <Assistant user={userId} />
    </main>
  );
}

const root = createRoot(document.getElementById("app") as HTMLElement);

/** The new key discards all state. */
function begin(): void {
  root.render(
    <StrictMode>
      <App key={crypto.randomUUID()} />
    </StrictMode>,
  );
}

accountChanges.onmessage = begin;
begin();
