/** This node's part of the routes below `/api/actors`. There, an actor's name is its key. */
import { type Bytes, isBytes } from "../../lib/bytes.ts";
import { fromBase64, toBase64 } from "../../lib/codec/base64.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { ACTORS_TOPIC } from "../../node/observe/actors.ts";
import { offer } from "../../node/observe/addons.ts";
import type { ActorContent, PageQuery, RunningActor } from "../../node/observe/contract.ts";
import { parseJson } from "../../server/api/input.ts";
import { kindOf, nameOf } from "./context.ts";
import type { ActorFinder, ActorHandle, ActorRepair, StoredActor } from "./handle_contract.ts";
import type { Instances } from "./instances.ts";

export function serveOperators(cluster: ClusterManager, instances: Instances, finder: ActorFinder): void {
  cluster.onNodeRequest(
    ACTORS_TOPIC,
    (query) => JSON.stringify(runningOn(cluster.nodeId, instances, JSON.parse(query as string))),
  );
  offer(cluster, "actors", {
    async list(query) {
      const { actors, next } = await finder.list(query);
      return {
        actors: actors.map(({ kind, name, ...rest }) => ({ name: `${kind}/${name}`, ...rest })),
        next,
      };
    },
    async read(key) {
      const stored = await handleOf(finder, key).inspect();
      if (stored === undefined) {
        throw new FlotillaError("not-found", `nothing is kept of the actor ${shown(key)}`);
      }
      return contentOf(key, stored);
    },
    repair: ({ name: key, changes }) => handleOf(finder, key).repair(repairOf(changes)),
    async erase(key) {
      const hasExisted = await handleOf(finder, key).erase();
      if (!hasExisted) throw new FlotillaError("not-found", `there is no actor ${shown(key)}`);
    },
  });
}

function runningOn(nodeId: string, { all }: Instances, query: PageQuery): RunningActor[] {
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

function handleOf(finder: ActorFinder, key: string): ActorHandle {
  if (key.includes("/")) return finder.get(kindOf(key), nameOf(key));
  const rule = 'give its kind, a slash and its name, as in "game/42"';
  throw new FlotillaError("malformed", `cannot find the actor ${shown(key)}: ${rule}`);
}

/** Bytes have fields of their own, because any mark within a value could also be the application's JSON. */
function contentOf(key: string, { version, storage, alarms }: StoredActor): ActorContent {
  const entries = Object.entries(storage);
  const binary = entries.filter(([, value]) => isBytes(value));
  return {
    name: key,
    version,
    storage: Object.fromEntries(entries.filter(([, value]) => !isBytes(value))),
    storageBase64: Object.fromEntries(binary.map(([name, value]) => [name, toBase64(value as Bytes)])),
    alarms: alarms.map(({ name, time, data }) =>
      isBytes(data) ? { name, time, dataBase64: toBase64(data as Bytes) } : { name, time, data }
    ),
  };
}

/** `repair()` checks all but `setBase64`. */
function repairOf(body: string): ActorRepair {
  const { set = {}, setBase64 = {}, ...rest } = parseJson(body);
  if (!isPlainObject(set) || !isPlainObject(setBase64)) {
    const given = isPlainObject(set) ? setBase64 : set;
    throw new FlotillaError("malformed", `set and setBase64 must have values by key, not ${shown(given)}`);
  }
  const binary = Object.entries(setBase64).map(([name, text]) => {
    const bytes = typeof text === "string" ? fromBase64(text) : undefined;
    if (bytes !== undefined) return [name, bytes];
    throw new FlotillaError("malformed", `${shown(name)} in setBase64 must be base64, not ${shown(text)}`);
  });
  return { ...rest, set: { ...set, ...Object.fromEntries(binary) } };
}
