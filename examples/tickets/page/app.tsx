import { QueryClient, QueryClientProvider } from "@tanstack/react-query";
import { createClient } from "flotilla/client";
import { liveQueries } from "flotilla/query";
import { FlotillaProvider, useConnection } from "flotilla/react";
import { type ReactElement, StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { NewTicket, TicketList } from "./list.tsx";

const client = createClient("/ws");
const queryClient = new QueryClient({ defaultOptions: { queries: { staleTime: Infinity } } });
liveQueries(client, queryClient);

const STATES = {
  connecting: "Connecting",
  connected: "Live",
  reconnecting: "Reconnecting",
  closed: "Closed",
};

function Connection(): ReactElement {
  const { status } = useConnection();
  return <p role="status" className={status}>{STATES[status]}</p>;
}

createRoot(document.getElementById("app") as HTMLElement).render(
  <StrictMode>
    <header>
      <h1>Tickets</h1>
      <FlotillaProvider client={client}>
        <Connection />
      </FlotillaProvider>
    </header>
    <QueryClientProvider client={queryClient}>
      <main>
        <NewTicket />
        <TicketList />
      </main>
    </QueryClientProvider>
    <aside>
      <p>
        Try these in <code>psql "$DATABASE_URL"</code>, and watch the list:
      </p>
      <pre>INSERT INTO tickets (title) VALUES ('Hello from psql');</pre>
      <pre>UPDATE tickets SET status = 'done' WHERE id = 3;</pre>
      <pre>BEGIN; DELETE FROM tickets; ROLLBACK;</pre>
    </aside>
  </StrictMode>,
);
