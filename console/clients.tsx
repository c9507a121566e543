/** The views of connections, users and channels. */
import type { JSX } from "preact";
import { useContext, useState } from "preact/hooks";
import type { Member } from "../src/protocol/values.ts";
import type { ConnectionInfo, HistorySummary } from "../src/node/contract.ts";
import type { Trace } from "../src/node/observe/contract.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { part, usePolled } from "./api.ts";
import { History, UserErasing } from "./histories.tsx";
import {
  Action,
  Card,
  Content,
  count,
  Cut,
  dateText,
  Link,
  Listing,
  Problem,
  Right,
  ROWS_MAX,
  Sender,
  Table,
  timeText,
  Title,
} from "./parts.tsx";

const toConnection = (id: string | null | undefined): JSX.Element => <Link to="connections" name={id} />;
const toUser = (id: string | null | undefined): JSX.Element => <Link to="users" name={id} />;
const toChannel = (name: string): JSX.Element => <Link to="channels" name={name} />;

export function Connections(): JSX.Element {
  return (
    <Card title="Connections">
      <Listing<{ connections: ConnectionInfo[]; next: string | null }>
        path="connections"
        search="The beginning of a connection's id, or a user"
        more={(prefix) => prefix && <span>Open the user {toUser(prefix)}</span>}
        noMatch="No connection's id begins like this."
        related={(prefix) => <ConnectionsOfUser userId={prefix} />}
        head={["Connection", "User", "Node", "Address", "Since"]}
        rows={({ connections }) =>
          connections.map((
            each,
          ) => [
            toConnection(each.connectionId),
            toUser(each.userId),
            each.nodeId,
            each.remoteAddress,
            dateText(each.connectedAt),
          ])}
      />
    </Card>
  );
}

/** Shows nothing unless this is the whole id of a connected user. */
function ConnectionsOfUser({ userId }: { userId: string }): JSX.Element | null {
  const { connections = [] } =
    usePolled<{ connections?: ConnectionInfo[] }>(`users/${part(userId)}`).answer ?? {};
  if (connections.length === 0) return null;
  return (
    <>
      <h2>The user {toUser(userId)} is connected</h2>
      <UserTable connections={connections} />
    </>
  );
}

function UserTable({ connections }: { connections: readonly ConnectionInfo[] | undefined }): JSX.Element {
  const rows = connections?.slice(0, ROWS_MAX).map((
    each,
  ) => [toConnection(each.connectionId), each.nodeId, dateText(each.connectedAt)]);
  return (
    <Table
      head={["Connection", "Node", "Since"]}
      rows={rows}
      total={connections?.length}
      empty="This user is not connected. Open documents are not listed here."
    />
  );
}

export function Connection({ name }: { name: string }): JSX.Element {
  const path = `connections/${part(name)}`, loaded = usePolled<ConnectionInfo>(path), { answer } = loaded;
  const { channels = [] } = usePolled<{ channels: string[] }>(`${path}/channels`).answer ?? {};
  return (
    <>
      <Title kind="connection" name={name} />
      <Card title="Details">
        <Problem of={loaded} missing="This connection is closed." />
        {answer && (
          <>
            <Table
              head={["User", "Node", "Address", "Since"]}
              rows={[[
                toUser(answer.userId),
                answer.nodeId,
                answer.remoteAddress,
                dateText(answer.connectedAt),
              ]]}
              empty=""
            />
            <p class="row">
              <span class="faint">Channels: {count(channels.length)}</span>
              {channels.slice(0, ROWS_MAX).map(toChannel)}
              <Cut shown={ROWS_MAX} total={channels.length} />
            </p>
          </>
        )}
        {answer && <Sender label="Send" path={`messages/${part(name)}`} />}
        {answer && (
          <Action
            label="Close"
            method="DELETE"
            path={path}
            harm="Close this connection? A client of the SDK does not come back by itself."
            onDone={loaded.reload}
          />
        )}
      </Card>
      <Tracing kind="connection" name={name} />
    </>
  );
}

export function User({ name }: { name: string }): JSX.Element {
  const path = `users/${part(name)}`,
    loaded = usePolled<{ connections: ConnectionInfo[]; unknown: number }>(path);
  return (
    <>
      <Title kind="user" name={name} />
      <Card title="Connections">
        <Problem of={loaded} />
        {Boolean(loaded.answer?.unknown) && (
          <p role="status" class="warning">A node was not reached, so this list may be incomplete.</p>
        )}
        <UserTable connections={loaded.answer?.connections} />
        <Sender label="Send" path={path} />
        <UserClosing name={name} onDone={loaded.reload} />
      </Card>
      <History title="Inbox" path={path} />
      <UserErasing name={name} />
      <Tracing kind="user" name={name} />
    </>
  );
}

/** Is offered without listed connections, too, because the user may have only documents open. */
function UserClosing({ name, onDone }: { name: string; onDone(): void }): JSX.Element {
  const [outcome, setOutcome] = useState("");
  const tell = ({ closed, unknown }: { closed: number; unknown: number }): void => {
    const later = unknown > 0 ? " A node was not reached; it closes the rest when it hears of this." : "";
    setOutcome(`Closed ${count(closed)} ${closed === 1 ? "connection" : "connections"}.${later}`);
    onDone();
  };
  return (
    <div class="row">
      <Action
        label="Close"
        method="DELETE"
        path={`users/${part(name)}`}
        harm={`Close all connections of ${name}? A client of the SDK does not come back by itself, but a reloaded page does, unless authenticate refuses the user.`}
        onDone={tell}
      />
      {outcome && <span role="status">{outcome}</span>}
    </div>
  );
}

export function Channels(): JSX.Element {
  const mayListHistories = useContext(Right) === "all";
  return (
    <Card title="Channels">
      <Listing<{ channels: { name: string; members: number }[]; next: string | null }>
        path="channels"
        // With `engine`, every node scans its channels for each page.
        pauseMs={10_000}
        search="The beginning of a name"
        more={(prefix) => prefix && <span>Open {toChannel(prefix)}</span>}
        noMatch="No channel with subscribers begins like this."
        related={(prefix) => mayListHistories ? <HistoriesBy prefix={prefix} /> : <HistoryOf name={prefix} />}
        head={["Channel", "Members"]}
        rows={({ channels }) => channels.map(({ name, members }) => [toChannel(name), count(members)])}
      />
    </Card>
  );
}

function HistoriesBy({ prefix }: { prefix: string }): JSX.Element | null {
  const query = new URLSearchParams({ prefix, kind: "channel", limit: "50" });
  const { answer } = usePolled<{ histories: HistorySummary[]; next: string | null }>(
    `histories?${query}`,
    30_000,
  );
  if (!answer?.histories.length) return null;
  return (
    <>
      <h2>Channels with a history</h2>
      <Table
        head={["Channel", "Messages", "Last write"]}
        rows={answer.histories.map((
          { name, entries, writtenAt },
        ) => [toChannel(name), count(entries), dateText(writtenAt)])}
        empty=""
      />
      {answer.next !== null && <p class="faint">There are more. Type more of the name.</p>}
    </>
  );
}

/** For a token that may not list the histories. Shows nothing unless this is the whole name of one. */
function HistoryOf({ name }: { name: string }): JSX.Element | null {
  const { answer } = usePolled<{ messages?: unknown[] }>(`channels/${part(name)}/history?last=1`, 30_000);
  return answer?.messages?.length ? <p>The channel {toChannel(name)} has a history.</p> : null;
}

export function Channel({ name }: { name: string }): JSX.Element {
  // The members of a large channel take megabytes, so they are loaded seldom.
  const path = `channels/${part(name)}`,
    loaded = usePolled<{ members: Member[]; history: unknown }>(path, 15_000);
  const { members, history } = loaded.answer ?? {};
  const rows = members?.slice(0, ROWS_MAX).map((
    { connectionId, userId, nodeId, info },
  ) => [
    toConnection(connectionId),
    toUser(userId),
    nodeId,
    info === null ? "" : <Content key="info" text={JSON.stringify(info)} />,
  ]);
  return (
    <>
      <Title kind="channel" name={name} />
      <Card title={`Members${members ? `: ${count(members.length)}` : ""}`}>
        <Problem of={loaded} />
        <Table
          head={["Connection", "User", "Node", "Info"]}
          rows={rows}
          total={members?.length}
          empty="Nobody is here."
        />
        <Sender label="Publish" path={path} harm="Publish this to all members of the channel?" />
      </Card>
      {Boolean(history) && <History title="History" path={path} />}
      <Tracing kind="channel" name={name} />
    </>
  );
}

/** The nodes trace only for as long as this component asks them. */
function Tracing({ kind, name }: { kind: string; name: string }): JSX.Element {
  const [watch] = useState(() => crypto.getRandomValues(new Uint32Array(2)).join("-"));
  const [seen, setSeen] = useState<Trace>({ events: [], skipped: 0, silent: [] });
  const loaded = usePolled<Trace>(
    `trace?${new URLSearchParams({ watch, [kind]: name })}`,
    500,
    (trace) =>
      setSeen(({ events, skipped }) => ({
        ...trace,
        events: [...trace.events.toReversed(), ...events].slice(0, ROWS_MAX),
        skipped: skipped + trace.skipped,
      })),
  );
  const rows = seen.events.map(({ time, nodeId, kind, subject, outcome, ms, bytes, text }) => {
    const [, what = "", id = ""] = /^(\w+):?(.*)$/s.exec(subject) ?? [];
    return [
      timeText(time),
      nodeId,
      {
        message: "message to",
        publication: "publication to",
        received: "received from",
        opened: "opened",
        closed: "closed",
      }[kind],
      id ? <Link key="subject" to={`${what}s`} name={id} /> : what,
      `${outcome ?? ""}${ms === undefined ? "" : `, ${ms.toFixed(1)} ms`}`,
      text !== undefined ? <Content key="text" text={text} /> : bytes !== undefined && bytesText(bytes),
    ];
  });
  return (
    <Card title="Trace">
      <Problem of={loaded} />
      {seen.skipped > 0 && <p class="faint">{count(seen.skipped)} events came too fast to be shown.</p>}
      {seen.silent.length > 0 && (
        <p class="faint">Events of these nodes are missing: {seen.silent.join(", ")}</p>
      )}
      <Table
        head={["Time", "Node", "What", "Whom", "Outcome", "Content"]}
        rows={loaded.answer && rows}
        empty="Watching. Nothing has happened yet."
      />
      {rows.length === ROWS_MAX && <p class="faint">The newest {ROWS_MAX} events are listed.</p>}
    </Card>
  );
}
