/** The server calls that rows ask of a node. */
import type { Actors } from "../../src/addons/actors/mod.ts";
import type { ClusterManager } from "../../src/node/manager.ts";
import { type Game, type GameCall, stops } from "./actors.ts";
import { Arrivals } from "./arrivals.ts";
import { type Call, several, textOf } from "./contract.ts";

/** Counts the messages that this node's consumer has got. */
export const consumed: Arrivals = new Arrivals();

/** For work that rejects if it fails. */
const done = (work: Promise<unknown>): Promise<boolean> => work.then(() => true);

export function callsOf(cluster: ClusterManager, actors: Actors) {
  const publish = (name: string, bytes: number, userId = "author") =>
    cluster.channel(name).publish(textOf(bytes), { userId });
  const ofActor = (call: GameCall, kind = "game"): Call => (name, size) =>
    actors.get<Game>(kind, name).call(call, size);
  return {
    route: (id, bytes) => cluster.routeMessage(id, textOf(bytes)),
    request: async (id, bytes) => await cluster.request(id, textOf(bytes)) === textOf(bytes),
    publish: (name, bytes) => done(publish(name, bytes)),
    inbox: (userId, bytes) => done(cluster.user(userId).publish(textOf(bytes))),
    consume: (name, bytes) => done(consumed.after(publish(name, bytes))),
    history: async (name, last) => (await cluster.channel(name).history({ last })).length === last,
    append: (name, bytes) => done(cluster.log(name).append(textOf(bytes))),
    read: async (name, count) =>
      (await Array.fromAsync(cluster.log(name).read({ live: false }))).length === count,
    set: (key, bytes) => done(cluster.state.set(key, textOf(bytes))),
    get: async (key, bytes) => (await cluster.state.get(key))?.value.length === bytes,
    async lease(name) {
      const lease = await cluster.state.acquireLease(name, { ttlMs: 30_000 });
      await lease?.release();
      return Boolean(lease);
    },
    async erase(userId, histories) {
      const names = await several(histories, (at) => `kept:${userId}-${at}`);
      await Promise.all(names.map((name) => publish(name, 100, userId)));
      await cluster.user(userId).erase();
      return (await cluster.channel(`kept:${userId}-0`).history({ last: 1 })).length === 0;
    },
    actorFill: ofActor("fill"),
    actorShow: ofActor("show"),
    actorPlan: ofActor("plan"),
    actorGet: ofActor("get"),
    actorSet: ofActor("set"),
    actorKeys: ofActor("keys"),
    actorRing: ofActor("ring"),
    sleeperFill: (name, keys) => done(stops.after(ofActor("fill", "sleeper")(name, keys))),
    sleeperGet: async (name) => await ofActor("get", "sleeper")(name, 0) && await done(stops.after(null)),
  } satisfies Record<string, Call>;
}
