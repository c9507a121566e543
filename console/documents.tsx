/** The list of shared documents, and the content of one. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { DocumentConnections, DocumentContent, DocumentPage } from "../src/node/observe/contract.ts";
import { ERASING_A_DOCUMENT } from "../src/node/observe/erased.ts";
import { documentPath } from "../src/node/observe/paths.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { usePolled } from "./api.ts";
import { Action, Card, Content, Link, Listing, Problem, ROWS_MAX, Table, Title } from "./parts.tsx";

/** Each read may query the application's database, and encodes the whole document. */
const READ_PAUSE_MS = 60_000;

export function Documents(): JSX.Element {
  return (
    <Card title="Documents">
      <Listing<DocumentPage>
        path="documents"
        search="The beginning of a name"
        head={["Document", "State", "Size"]}
        rows={({ documents }) =>
          documents.map(({ name, isOpen, bytes }) => [
            <Link key="name" to="documents" name={name} />,
            isOpen ? "open" : "closed",
            bytesText(bytes),
          ])}
      />
    </Card>
  );
}

export function SharedDocument({ name }: { name: string }): JSX.Element {
  const path = documentPath(name);
  const [isErased, setErased] = useState(false);
  const loaded = usePolled<DocumentContent>(path, READ_PAUSE_MS);
  const rows = loaded.answer && Object.entries(loaded.answer.content).map(([root, value]) => [
    <bdi key="root">{root}</bdi>,
    <Content key="value" text={typeof value === "string" ? value : JSON.stringify(value)} />,
  ]);
  const onErased = (): void => {
    setErased(true);
    loaded.reload();
  };
  return (
    <>
      <Title kind="document" name={name} />
      <Card title="Content">
        <Problem of={loaded} missing="There is no such document." />
        {(rows || !loaded.error) && <Table head={["Root", "Content"]} rows={rows} empty="It is empty." />}
        {isErased && <p role="status">Erased. {ERASING_A_DOCUMENT}</p>}
        <div class="row">
          <button type="button" onClick={loaded.reload}>Read again</button>
          <span class="spacer" />
          <Action
            label="Erase this document"
            method="DELETE"
            path={path}
            harm={`Erase the document ${name}? This cannot be undone. ${ERASING_A_DOCUMENT}`}
            onDone={onErased}
          />
        </div>
      </Card>
      <OpenedBy name={name} />
    </>
  );
}

function OpenedBy({ name }: { name: string }): JSX.Element {
  const loaded = usePolled<DocumentConnections>(documentPath(name, "/connections"));
  const { connections, unknown } = loaded.answer ?? {};
  const rows = connections?.slice(0, ROWS_MAX).map(({ connectionId, userId, nodeId, isReadOnly }) => [
    <Link key="user" to="users" name={userId} />,
    <Link key="connection" to="connections" name={connectionId} />,
    nodeId,
    isReadOnly ? "read" : "write",
  ]);
  return (
    <Card title="Who has it open">
      <Problem of={loaded} />
      {Boolean(unknown) && (
        <p role="status" class="warning">A node was not reached, so this list may be incomplete.</p>
      )}
      <Table
        head={["User", "Connection", "Node", "May"]}
        rows={rows}
        total={connections?.length}
        empty="Nobody has this document open."
      />
    </Card>
  );
}
