import { FlotillaProvider, useConnection } from "flotilla/react";
import { type ReactElement, StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import { Assistant } from "./assistant.tsx";
import { Composer, tokenFor } from "./parts.tsx";
import { Room } from "./room.tsx";

const ROOMS = ["harbour", "engine-room", "galley"];

function App(): ReactElement {
  const [name, setName] = useState(sessionStorage.getItem("name"));
  const signIn = async (name: string): Promise<void> => {
    await tokenFor(name);
    sessionStorage.setItem("name", name);
    setName(name);
  };
  if (name === null) {
    return (
      <div className="sign-in">
        <h1>Flotilla chat</h1>
        <p>Three servers, and you will not notice.</p>
        <Composer label="Your name" action="Sign in" onSubmit={signIn} />
      </div>
    );
  }
  return (
    <FlotillaProvider token={() => tokenFor(name)} user={name}>
      <Chat name={name} signOut={() => (sessionStorage.clear(), setName(null))} />
    </FlotillaProvider>
  );
}

function Chat({ name, signOut }: { name: string; signOut: () => void }): ReactElement {
  const [room, setRoom] = useState("harbour"), { status, client } = useConnection();
  return (
    <main>
      <nav>
        <h1>Flotilla chat</h1>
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
        <p role="status" className={status}>{status === "connected" ? client?.nodeId : `${status} …`}</p>
        <button type="button" onClick={signOut}>Sign out {name}</button>
      </nav>
      <Room key={room} room={room} name={name} />
      <Assistant name={name} />
    </main>
  );
}

createRoot(document.getElementById("app") as HTMLElement).render(
  <StrictMode>
    <App />
  </StrictMode>,
);
