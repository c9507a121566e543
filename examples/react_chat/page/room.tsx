import { useEvents, usePresence } from "flotilla/react";
import type { ReactElement } from "react";
import type { chat } from "../events.ts";
import { Composer } from "./parts.tsx";

export function Room({ room, name }: { room: string; name: string }): ReactElement {
  const { events, emit, hasEarlier, loadEarlier, hasGap, error } = useEvents<typeof chat>(`room:${room}`);
  const { users } = usePresence(`room:${room}`);
  return (
    <section aria-label="Room">
      <header>
        <h2># {room}</h2>
        <ul aria-label="Who is here">{users.map(({ key, userId }) => <li key={key}>{userId}</li>)}</ul>
      </header>
      <div className="scroll">
        <div role="log">
          {hasEarlier && <button type="button" onClick={loadEarlier}>Earlier messages</button>}
          {events.map(({ key, userId, time, data }) => (
            <article key={key} className={userId === name ? "own" : ""}>
              <small>{userId} · {new Date(time).toLocaleTimeString([], { timeStyle: "short" })}</small>
              <p>{data.text}</p>
            </article>
          ))}
          {(hasGap || error) && <div role="alert">{error?.message ?? "Some messages may be missing."}</div>}
        </div>
      </div>
      <Composer label={`Message #${room}`} action="Send" onSubmit={(text) => emit("message", { text })} />
    </section>
  );
}
