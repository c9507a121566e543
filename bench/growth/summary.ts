/** Writes the sections of the report. */
import { markdownTable } from "../support/numbers.ts";
import type { Bystander } from "./bystander.ts";
import { MESSAGE_BYTES } from "./clients.ts";
import { PRESENCE_ROOM_SIZE } from "./contract.ts";
import {
  AFTER_VISITS_MS,
  type Costs,
  IDLE_MS,
  PUBLICATIONS_PER_SECOND,
  STAY_MS,
  VISITS_PER_SECOND,
} from "./costs.ts";

export function costsSection(all: readonly Costs[], visits: number): string {
  const head = [
    "kind",
    "nodes",
    "ms a visit",
    "× Socket.IO's time for a visit",
    "ms later",
    "ms a publication",
    "× Socket.IO's time for a publication",
    "idle node, % of a core",
    "idle Redis, % of a core",
  ];
  const rows = all.map((costs) => [
    costs.kind,
    `${costs.nodes}`,
    ...[
      costs.visitMs,
      ratioOf(all, costs, "visitMs"),
      costs.laterMs,
      costs.publicationMs,
      ratioOf(all, costs, "publicationMs"),
      costs.idleNodePercent,
      costs.kind === "mesh" ? undefined : costs.idleRedisPercent,
    ].map((figure) => figure?.toFixed(2) ?? "–"),
  ]);
  const { cleanup, idle } = AFTER_VISITS_MS;
  return [
    "### Processor time",
    [
      "Times are those of all servers and Redis together, less what these use when idle.",
      `${visits} clients stay connected in rooms of two, whose members are on different servers.`,
    ].join("\n"),
    [
      `- In a *visit*, a user connects, is in such a room for ${STAY_MS / 1_000} s, and leaves.`,
      `  There are ${visits} visits, ${VISITS_PER_SECOND} a second. Their window ends ${
        cleanup / 1_000
      } s after the last close.`,
      `- *ms later* is what each visit still costs from then until the idle window.`,
      `- A *publication* has ${MESSAGE_BYTES} bytes. There are ${PUBLICATIONS_PER_SECOND} a second.`,
      `- The *idle* window begins ${idle / 1_000} s after the last close, and takes ${IDLE_MS / 1_000} s.`,
    ].join("\n"),
    markdownTable(head, rows),
  ].join("\n\n").trimEnd();
}

export function bystanderSection(all: readonly Bystander[], clients: number): string {
  const counts = [0, Math.floor(clients / 2), clients];
  const head = ["kind", ...counts.map((count) => `MB at ${count} clients`), "bytes a client"];
  const rows = all.map(({ kind, heapBytes, bytesPerClient }) => [
    kind,
    ...heapBytes.map((bytes) => (bytes / 1e6).toFixed(2)),
    `${Math.round(bytesPerClient)}`,
  ]);
  return [
    "### Memory for the clients of another node",
    [
      "The heap of a node without clients, after a garbage collection, while another node registers connections.",
      `Each has a user of its own, and is in a presence room of ${PRESENCE_ROOM_SIZE}.`,
      "*bytes a client* is the growth during the second half.",
    ].join("\n"),
    markdownTable(head, rows),
  ].join("\n\n").trimEnd();
}

/** Undefined if Socket.IO has not run with as many nodes. */
function ratioOf(
  all: readonly Costs[],
  costs: Costs,
  field: "visitMs" | "publicationMs",
): number | undefined {
  const peer = all.find(({ kind, nodes }) => kind === "socket.io" && nodes === costs.nodes);
  return peer === undefined ? undefined : costs[field] / peer[field];
}
