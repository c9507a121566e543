/** The list of histories, and the messages of one. */
import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type { MessageInfo } from "../src/protocol/values.ts";
import type { Erased, EraseProgress, HistorySummary } from "../src/node/contract.ts";
import { erasedLines, WHAT_STAYS } from "../src/node/observe/erased.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { ask, askWithProgress, part, usePolled } from "./api.ts";
import { Button, Card, Content, count, dateText, Link, Listing, Problem, Table } from "./parts.tsx";

/** To find the largest histories, a node looks at all of them. So the list is loaded seldom. */
const LIST_PAUSE_MS = 30_000;

interface Erasing {
  /** What became of the latest request. */
  readonly outcome: JSX.Element | undefined;
  /** How many requests have succeeded. */
  readonly changes: number;
  follow(request: Promise<Erased>): Promise<void>;
}

/** `changes` is part of the paths that are polled, so that each change loads them again at once. */
function useErasing(): Erasing {
  const [outcome, setOutcome] = useState<JSX.Element>(), [changes, setChanges] = useState(0);
  const follow = (request: Promise<Erased>): Promise<void> =>
    request.then(
      (erased) => (setOutcome(<p role="status">{erasedLines(erased).join(" ")}</p>),
        setChanges((old) => old + 1)),
      ({ message }) => setOutcome(<p role="alert">{message}</p>),
    );
  return { outcome, changes, follow };
}

export function Histories(): JSX.Element {
  const { outcome, changes, follow } = useErasing();
  return (
    <Card title="The largest histories and inboxes">
      {outcome}
      <Listing<{ histories: HistorySummary[]; next: string | null }>
        path="histories"
        query={{ order: "bytes", changes: `${changes}` }}
        pauseMs={LIST_PAUSE_MS}
        search="The beginning of a channel or a user"
        head={["Name", "Kind", "Size", "Messages", "Last write", "Action"]}
        rows={({ histories }) =>
          histories.map(({ kind, name, bytes, entries, writtenAt }) => [
            <Link key="name" to={`${kind}s`} name={name} />,
            kind === "user" ? "inbox" : "channel",
            bytesText(bytes),
            count(entries),
            dateText(writtenAt),
            <Button
              key="clear"
              label="Clear"
              harm={`Erase all messages that are kept for ${name}? This cannot be undone.`}
              run={() => follow(ask(`${kind}s/${part(name)}/history`, "DELETE"))}
            />,
          ])}
      />
    </Card>
  );
}

/** Shows nothing if the channel or user at `path` has no history. */
export function History({ title, path }: { title: string; path: string }): JSX.Element | null {
  const { outcome, changes, follow } = useErasing(), [befores, setBefores] = useState([""]);
  const loaded = usePolled<{ messages: (MessageInfo & { text?: string; base64?: string })[] }>(
    `${path}/history?${new URLSearchParams({ before: befores.at(-1) ?? "", changes: `${changes}` })}`,
  );
  if (loaded.error?.status === 501) return null;
  const messages = loaded.answer?.messages;
  const oldest = messages?.[0]?.offset;
  const rows = messages?.toReversed().map((each) => [
    dateText(each.time),
    <Link key="user" to="users" name={each.userId} />,
    <Content key="text" {...each} />,
    <Button
      key="delete"
      label="Delete"
      harm={`Erase the message “${each.text?.slice(0, 100) ?? "binary data"}”? This cannot be undone.`}
      run={() => follow(ask(`${path}/history/${each.offset}`, "DELETE"))}
    />,
  ]);
  return (
    <Card title={title}>
      <Problem of={loaded} />
      {outcome}
      <Table
        head={["Time", "User", "Message", "Action"]}
        rows={rows}
        empty={befores.length > 1 ? "Nothing older is kept." : "Nothing is kept."}
      />
      <div class="row">
        <button
          type="button"
          disabled={befores.length === 1}
          onClick={() => setBefores(befores.slice(0, -1))}
        >
          Newer
        </button>
        {oldest === undefined
          ? <button type="button" disabled>Older</button>
          : <Older path={path} before={oldest} onClick={() => setBefores([...befores, oldest])} />}
        <span class="spacer" />
        <Button
          label="Clear all messages"
          harm="Erase all messages that are kept here? This cannot be undone."
          run={() => follow(ask(`${path}/history`, "DELETE"))}
        />
      </div>
    </Card>
  );
}

/** A short page need not be the last one, because pages are also cut by their size. So this looks behind it. */
function Older({ path, before, onClick }: { path: string; before: string; onClick(): void }): JSX.Element {
  const query = new URLSearchParams({ before, last: "1" });
  const { answer } = usePolled<{ messages: unknown[] }>(`${path}/history?${query}`, LIST_PAUSE_MS);
  // A busy history has a new oldest message at each load, and the button must not flicker.
  const hasOlder = useRef(false);
  if (answer !== undefined) hasOlder.current = answer.messages.length > 0;
  return <button type="button" disabled={!hasOlder.current} onClick={onClick}>Older</button>;
}

export function UserErasing({ name }: { name: string }): JSX.Element {
  const { outcome, follow } = useErasing(), [progress, setProgress] = useState<EraseProgress>();
  return (
    <Card title="Stored messages">
      <div class="row">
        {progress
          ? (
            <progress
              aria-label="Searched histories"
              value={progress.histories}
              max={progress.totalHistories}
            />
          )
          : (
            <Button
              label="Erase this user"
              harm={`Erase the inbox of ${name}, and this user's messages and waiting events? This cannot be undone.`}
              run={() =>
                follow(askWithProgress<Erased, EraseProgress>(`users/${part(name)}/erase`, setProgress)).then(
                  () => setProgress(undefined),
                )}
            />
          )}
      </div>
      {outcome}
      <p class="faint">{WHAT_STAYS}</p>
    </Card>
  );
}
