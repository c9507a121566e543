/** The command `consumers`. */
import type { ConsumerInfo } from "../mod.ts";
import { ageText, backlogText } from "./backlog_text.ts";
import { type Api, part } from "./api.ts";
import { confirm, report, table } from "./terminal.ts";

export async function consumers(
  api: Api,
  options: { json?: boolean; remove?: string; yes?: boolean },
): Promise<void> {
  const name = options.remove;
  if (name !== undefined) {
    const path = `/api/consumers/${part(name)}`;
    await confirm(options, `This deletes the consumer ${name} and the events that wait for it.`, "Go on?");
    return await report(options, await api.json(path, { method: "DELETE" }), `Removed the consumer ${name}.`);
  }
  const { consumers } = await api.json<{ consumers: ConsumerInfo[] }>("/api/consumers");
  const rows = consumers.map(({ name, events, nodeId, backlog, failure }) => [
    name,
    events.join(","),
    nodeId,
    backlog.events,
    backlogText(backlog),
    ageText(backlog),
    backlog.dropped,
    failure,
  ]);
  const head = ["CONSUMER", "EVENTS", "NODE", "WAITING", "BACKLOG", "AGE", "DROPPED", "FAILURE"];
  await report(options, consumers, ...table(head, rows));
}
