import { useMutation, useQuery } from "@tanstack/react-query";
import { type ReactElement, useState } from "react";
import type { Ticket } from "../api.ts";

const STATUSES: Ticket["status"][] = ["open", "waiting", "done"];

async function ask(method: string, path: string, body?: string): Promise<Response> {
  const response = await fetch(path, { method, body });
  if (!response.ok) throw new Error(await response.text() || "The server does not answer.");
  return response;
}

export function TicketList(): ReactElement {
  const { data: tickets, error } = useQuery({
    queryKey: ["tickets"],
    queryFn: async (): Promise<Ticket[]> => await (await ask("GET", "/tickets")).json(),
    meta: { channels: ["tickets"] }, // this makes the query live
  });
  return (
    <>
      {error && <p role="alert">{error.message}</p>}
      {tickets?.length === 0 && <p className="empty">There are no tickets.</p>}
      <ul>{tickets?.map((ticket) => <Row key={ticket.id} {...ticket} />)}</ul>
    </>
  );
}

// The mutations invalidate nothing: this page hears of its own changes like any other.

function Row({ id, title, status }: Ticket): ReactElement {
  const change = useMutation({ mutationFn: (status: string) => ask("PUT", `/tickets/${id}/status`, status) });
  return (
    <li className={status}>
      <i key={status + title} className="flash" />
      <small>#{id}</small>
      <p>{title}</p>
      <select
        aria-label={`Status of ticket ${id}`}
        value={status}
        onChange={({ target }) => change.mutate(target.value)}
      >
        {STATUSES.map((each) => <option key={each}>{each}</option>)}
      </select>
      {change.error && <p role="alert">{change.error.message}</p>}
    </li>
  );
}

export function NewTicket(): ReactElement {
  const [title, setTitle] = useState("");
  const add = useMutation({
    mutationFn: () => ask("POST", "/tickets", title),
    onSuccess: () => setTitle(""),
  });
  return (
    <form onSubmit={(event) => (event.preventDefault(), add.mutate())}>
      <input
        aria-label="New ticket"
        placeholder="What needs doing?"
        maxLength={200}
        value={title}
        onChange={({ target }) => setTitle(target.value)}
      />
      <button type="submit" disabled={add.isPending || title.trim() === ""}>Add</button>
      {add.error && <p role="alert">{add.error.message}</p>}
    </form>
  );
}
