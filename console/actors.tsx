/** The list of actors, and what is kept of one. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ActorContent, NodeReport, Overview, WholeActorPage } from "../src/node/observe/contract.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { part, usePolled } from "./api.ts";
import {
  Action,
  Card,
  Content,
  count,
  dateText,
  Figures,
  Link,
  Listing,
  Problem,
  Table,
  Title,
} from "./parts.tsx";

const ROWS_MAX = 200;
/** Each read loads the actor's whole storage. */
const READ_PAUSE_MS = 10_000;
const EXAMPLE = '{ "set": { "round": 3 }, "delete": ["votes"], "cancelAlarms": ["turn"], "version": 1 }';

/** Adds up a counter of all nodes. */
export function actorCount({ nodes }: Overview, counter: keyof NonNullable<NodeReport["actors"]>): number {
  return nodes.reduce((sum, { report }) => sum + (report?.actors?.[counter] ?? 0), 0);
}

/** The list has the alarms of running actors only. */
function alarmText(time: number | null | undefined): string {
  if (time === undefined) return "not listed";
  return time === null ? "none" : dateText(time);
}

export function Actors({ overview }: { overview: Overview }): JSX.Element {
  return (
    <>
      <Figures
        of={{
          running: count(actorCount(overview, "running")),
          starts: count(actorCount(overview, "claims")),
          "fenced by a new host": count(actorCount(overview, "fenced")),
          "late alarms": count(actorCount(overview, "lateAlarms")),
        }}
      />
      <Card title="Actors">
        <Listing<WholeActorPage>
          path="actors"
          query={{ sleeping: "true" }}
          search="The beginning of kind/name"
          head={["Actor", "Host", "Connections", "Size", "Version", "Alarm"]}
          rows={({ actors }) =>
            actors.map(({ name, nodeId, connections, bytes, version, alarm }) => [
              <Link key="name" to="actors" name={name} />,
              nodeId === null ? <span key="host" class="faint">sleeps</span> : <bdi key="host">{nodeId}</bdi>,
              count(connections),
              bytesText(bytes),
              version,
              alarmText(alarm),
            ])}
          warning={({ unknown }) =>
            unknown > 0 &&
            `${
              unknown === 1 ? "A node has" : `${unknown} nodes have`
            } not answered, so figures may be missing.`}
        />
      </Card>
    </>
  );
}

export function Actor({ name }: { name: string }): JSX.Element {
  const path = `actors/${part(name)}`;
  const loaded = usePolled<ActorContent>(path, READ_PAUSE_MS);
  const [changes, setChanges] = useState("");
  const [outcome, setOutcome] = useState("");
  const propose = (text: string): void => {
    setChanges(text);
    setOutcome("");
  };
  const finish = (text: string): void => {
    setChanges("");
    setOutcome(text);
    loaded.reload();
  };
  return (
    <>
      <Title kind="actor" name={name} />
      <Problem of={loaded} missing="Nothing is kept of this actor." />
      {loaded.answer && (
        <Kept
          content={loaded.answer}
          propose={(repair) => propose(JSON.stringify(repair, null, 2))}
        />
      )}
      <Card title="Repair or erase">
        <textarea
          aria-label="Changes"
          placeholder={EXAMPLE}
          rows={5}
          spellcheck={false}
          value={changes}
          onInput={({ currentTarget }) => propose(currentTarget.value)}
        />
        <div class="row">
          <Action
            label="Repair"
            method="POST"
            path={`${path}/repair`}
            body={changes}
            isReversible
            harm={`Make these changes in ${name}? If it runs, it starts anew, and its clients stay connected.`}
            onDone={() => finish("Repaired.")}
          />
          <span class="spacer" />
          <Action
            label="Erase this actor"
            method="DELETE"
            path={path}
            harm={`Erase the storage and the alarms of ${name}, and close its clients? This cannot be undone.`}
            onDone={() => finish("Erased.")}
          />
        </div>
        {outcome && <p role="status">{outcome}</p>}
      </Card>
    </>
  );
}

/** `propose` puts a repair into the form. */
function Kept({ content, propose }: { content: ActorContent; propose(repair: object): void }): JSX.Element {
  const { version, storage, storageBase64, alarms } = content;
  const edit = (repair: object): JSX.Element => (
    <button
      type="button"
      onClick={() => {
        propose(repair);
        document.querySelector("textarea")?.focus();
      }}
    >
      Edit
    </button>
  );
  const values = [
    ...Object.entries(storage).map(([key, value]) => ({
      key,
      shown: { text: JSON.stringify(value) },
      repair: { set: { [key]: value } },
    })),
    ...Object.entries(storageBase64).map(([key, base64]) => ({
      key,
      shown: { base64 },
      repair: { setBase64: { [key]: base64 } },
    })),
  ];
  return (
    <>
      <Card title={`Storage, version ${version}`}>
        <Table
          head={["Key", "Value", "Action"]}
          rows={values.slice(0, ROWS_MAX).map(({ key, shown, repair }) => [
            <bdi key="key">{key}</bdi>,
            <Content key="value" {...shown} />,
            edit(repair),
          ])}
          total={values.length}
          empty="It is empty."
        />
      </Card>
      {alarms.length > 0 && (
        <Card title="Alarms">
          <Table
            head={["Name", "Time", "Data"]}
            rows={alarms.slice(0, ROWS_MAX).map(({ name, time, data, dataBase64 }) => [
              <bdi key="name">{name ?? "–"}</bdi>,
              dateText(time),
              <Content
                key="data"
                text={dataBase64 === undefined ? JSON.stringify(data) ?? "–" : undefined}
                base64={dataBase64}
              />,
            ])}
            total={alarms.length}
            empty=""
          />
        </Card>
      )}
    </>
  );
}
