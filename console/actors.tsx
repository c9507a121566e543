/** The running actors and their hosts. */
import type { JSX } from "preact";
import type { ActorPage, NodeReport, Overview } from "../src/node/observe/contract.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { Card, count, Figures, Listing } from "./parts.tsx";

/** Adds up a counter of all nodes. */
export function actorCount({ nodes }: Overview, counter: keyof NonNullable<NodeReport["actors"]>): number {
  return nodes.reduce((sum, { report }) => sum + (report?.actors?.[counter] ?? 0), 0);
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
      <Card title="Running actors">
        <Listing<ActorPage>
          path="actors"
          search="The beginning of kind/name"
          head={["Actor", "Host", "Connections", "Storage", "Alarm"]}
          rows={({ actors }) =>
            actors.map(({ name, nodeId, connections, bytes, alarm }) => [
              <bdi key="name">{name}</bdi>,
              <bdi key="host">{nodeId}</bdi>,
              count(connections),
              bytesText(bytes),
              alarm === null ? "–" : new Date(alarm).toLocaleString([], { hour12: false }),
            ])}
          warning={({ unknown }) =>
            unknown > 0 &&
            `${
              unknown === 1 ? "A node has" : `${unknown} nodes have`
            } not answered, so actors may be missing.`}
        />
      </Card>
    </>
  );
}
