import type { ActorQuery } from "../../node/observe/actors.ts";
import type { RunningActor } from "../../node/observe/contract.ts";
import type { Instances } from "./instances.ts";

/** This node's part of `GET /api/actors`. */
export function runningOn(nodeId: string, { all }: Instances, query: ActorQuery): RunningActor[] {
  return [...all.values()]
    .filter(({ key, isRunning }) => isRunning && key.startsWith(query.prefix) && key > query.after)
    .sort((one, other) => one.key < other.key ? -1 : 1).slice(0, query.limit)
    .map(({ key: name, members, state: { snapshotBytes: bytes, nextAlarm: alarm } }) => ({
      name,
      nodeId,
      connections: members.size,
      bytes,
      alarm,
    }));
}
