/** The agent's view names the log of its answer, and the page follows that log. */
import { createClient } from "flotilla/client";
import { actorStore, logStore } from "flotilla/stores";
import type { Coach } from "../coach.ts";
import { connection, find, userId } from "./user.ts";

export function showCoach(): void {
  const client = createClient(connection.url);
  const coach = actorStore<Coach>(connection, "coach", userId);
  const button = find("#coach button");
  const show = (text: string): void => void (find("#coach p").textContent = text);
  let log: string | null = null;
  let unfollow = (): void => {};

  coach.subscribe(({ view }) => {
    button.textContent = view?.isAnswering ? "Cancel" : "Ask the coach";
    if (view === undefined || view.log === log) return;
    log = view.log;
    unfollow();
    unfollow = logStore(client, log).subscribe(({ text }) => show(text));
  });
  button.onclick = () => {
    const { view, call } = coach.get();
    const called = view?.isAnswering ? call("cancel") : call("ask", "How do I win?");
    called.catch((error: Error) => show(error.message));
  };
  find("#coach").hidden = false;
}
