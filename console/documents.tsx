/** The list of shared documents, and the content of one. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { DocumentContent, DocumentPage } from "../src/node/observe/contract.ts";
import { ERASING_A_DOCUMENT } from "../src/node/observe/erased.ts";
import { documentPath } from "../src/node/observe/paths.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { usePolled } from "./api.ts";
import { Action, Card, Content, Link, Listing, Problem, Table, Title } from "./parts.tsx";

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
    </>
  );
}
