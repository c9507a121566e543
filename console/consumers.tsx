/** The consumers and their backlogs. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ageText, backlogText, eventText } from "../cli/backlog_text.ts";
import type { ConsumerInfo } from "../src/store/consumer/contract.ts";
import { ask, part, usePolled } from "./api.ts";
import { Button, Card, Content, count, Problem, Table } from "./parts.tsx";

/** On Redis, each answer takes a script call for each bucket. */
const PAUSE_MS = 5_000;

/** Shows nothing if there are no consumers. */
export function Consumers(): JSX.Element | null {
  // `changes` is part of the path, so that an action loads the list again at once.
  const [changes, setChanges] = useState(0), [problem, setProblem] = useState("");
  const loaded = usePolled<{ consumers: ConsumerInfo[] }>(`consumers?changes=${changes}`, PAUSE_MS);
  if (!loaded.answer?.consumers.length) return null;
  const act = (method: string, ...path: string[]): Promise<void> =>
    ask(`consumers/${path.map(part).join("/")}`, method).then(
      () => (setProblem(""), setChanges((old) => old + 1)),
      ({ message }) => setProblem(message),
    );
  const rows = loaded.answer.consumers.map((
    { name, events, nodeId, backlog, failure, failingEvent: event },
  ) => [
    <bdi key="name">{name}</bdi>,
    events.join(", "),
    nodeId === null ? <span key="node" class="state gone">none</span> : <bdi key="node">{nodeId}</bdi>,
    count(backlog.events) + (backlog.dropped > 0 ? `, and ${count(backlog.dropped)} dropped` : ""),
    <span key="backlog">
      <meter aria-label="Backlog" value={backlog.bytes / backlog.bytesMax} high={0.8} optimum={0} />{" "}
      {backlogText(backlog)}
    </span>,
    ageText(backlog) ?? "–",
    failure === null ? "–" : (
      <div key="failure" class="failure">
        <Content text={failure} />
        {event && (
          <p>
            Event <bdi>{eventText(event)}</bdi>
          </p>
        )}
        <div class="row">
          <Button label="Retry" run={() => act("POST", name, "retry")} />
          {event && event.type !== "gap" && (
            <Button
              label="Skip"
              harm={`Skip the event ${event.id}? The consumer ${name} gets a gap in its place. This cannot be undone.`}
              run={() => act("POST", name, "events", event.id, "skip")}
            />
          )}
        </div>
      </div>
    ),
    <Button
      key="remove"
      label="Remove"
      harm={`Delete the consumer ${name} and the events that wait for it? This cannot be undone. A node that still runs it registers it again.`}
      run={() => act("DELETE", name)}
    />,
  ]);
  return (
    <Card title="Consumers">
      <Problem of={loaded} />
      {problem && <p role="alert">{problem}</p>}
      <Table
        head={["Name", "Events", "Node", "Waiting", "Backlog", "Age", "Last failure", "Action"]}
        rows={rows}
        empty=""
      />
    </Card>
  );
}
