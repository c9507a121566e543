/** One fault, from a well site to a well site: new users come, the fault lasts until its outcome is known, and all heals. */
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../support/until.ts";
import { faultsInStore, faultsOfLeases } from "./audit.ts";
import { haveFlowed, longestPauseMs, medianMs, pausesOf, seconds, seriesIn } from "./service.ts";
import { trace } from "./site.ts";

/** A fault lasts longer than a node takes to find that it is cut off, and at most until all timeouts have passed. */
const FAULT_MS = { min: 13_000, max: 60_000 };
/** The users count as served when all have been served for so long. */
const STEADY_MS = 3_000;
const HEALING_MS_MAX = 90_000, LOOK_MS = 500;

/** Resolves with the roles of the hosts, once all nodes are ready, see each other, and have no warning. */
async function rolesWhenWell(site, onHealth = () => {}) {
  for (const end = Date.now() + HEALING_MS_MAX;; await sleep(LOOK_MS)) {
    const health = await site.health(), node = site.nodes.find((_, at) => health[at].isLeader);
    onHealth(health);
    const isWell = health.every(({ isReady, up, warnings }) => isReady && up === 3 && warnings.length === 0);
    const redis = isWell && node && (site.hasRedis ? site.redis.roles() : {});
    if (redis) {
      const [second, third] = site.nodes.filter((host) => host !== node);
      const { stores, balancer, servers } = site;
      return {
        node,
        second,
        third,
        stores,
        balancer,
        rest: servers.filter((host) => host !== node),
        ...redis,
      };
    }
    if (Date.now() > end) throw new Error(`the site is not well: ${JSON.stringify(health)}`);
  }
}

/** Returns how long after a promotion the last of `nodes` has written to the new master. */
function following(events, nodes) {
  const promotion = events.find(({ type }) => type === "promoted");
  if (promotion === undefined) return {};
  const writes = events.filter(({ type, at }) => type === "wrote" && at > promotion.at);
  const firsts = nodes.map(({ name }) => writes.find(({ host }) => host === name)?.at ?? Infinity);
  return { followingS: seconds(Math.max(...firsts) - promotion.at) };
}

/** Resolves with the figures, and with all that was wrong. */
export async function runTrial(site, name, { hit, lastsMs, awaitsListeners, isOutage, begin }) {
  const roles = await rolesWhenWell(site), { events, nodes, users } = site, faults = [];
  const tallies = nodes.map((node) => `${name}-${node.name}`);
  // An actor runs where it is first called.
  await Promise.all(nodes.map((node, at) => node.ask("tally", tallies[at])));
  events.length = 0;
  await users.ask("begin", { name, tallies });
  await sleep(STEADY_MS);

  const awaited = () => seriesIn(events).filter(({ kind }) => awaitsListeners || kind !== "listening");
  const seen = { hasWarned: false, wasUnready: false };
  const note = (health) => {
    seen.hasWarned ||= health.some(({ warnings }) => warnings.length > 0);
    seen.wasUnready ||= health.some(({ isReady }) => !isReady);
  };
  trace("lab", `===== ${name} begins; the leader is ${roles.node.name}, the master ${roles.master?.name}`);
  await begin(site.network, roles);
  const begunAt = Date.now();
  const isKnown = (ms) =>
    ms > (lastsMs ?? FAULT_MS.max) || !lastsMs && ms > FAULT_MS.min && haveFlowed(awaited(), STEADY_MS);
  for (; !isKnown(Date.now() - begunAt); await sleep(LOOK_MS)) note(await site.health());

  const endedAt = Date.now();
  trace("lab", `===== ${name} ends`);
  await site.repair();
  await rolesWhenWell(site, isOutage ? note : undefined);
  const wellAt = Date.now(),
    isLeased = () => events.some(({ type, from }) => type === "lease" && from > endedAt);
  await until(
    "all to be served",
    () => haveFlowed(seriesIn(events), STEADY_MS) && isLeased(),
    HEALING_MS_MAX,
  );
  const series = awaited(), servedAt = Date.now(), { counts, ...visit } = await users.ask("end");

  let inStore;
  // The consumer may be behind.
  await until("the store", async () => (inStore = await faultsInStore(site, visit)).length === 0, 20_000)
    .catch((error) => inStore ??= [`${error}`]);
  faults.push(...visit.faults, ...inStore, ...faultsOfLeases(events));
  if (isOutage) {
    const hasWay = ({ nodes: [to, from] }) => to === from || site.hasRedis && site.hasLinks;
    const live = series.filter((each) => each.kind === "live" && hasWay(each));
    if (seen.wasUnready) faults.push("a node was not ready");
    if (!haveFlowed(live, STEADY_MS, endedAt)) faults.push("messages without history did not flow");
  }
  const figures = {
    ...hit && { hit: roles[hit].name },
    lastedS: seconds(endedAt - begunAt),
    ...pausesOf(series, roles[hit]?.name, begunAt, endedAt),
    ...following(events, nodes.filter((node) => node !== roles[hit])),
    publishMedianMs: medianMs(events.filter(({ at }) => at > begunAt && at < endedAt)),
    ...counts,
    ...seen,
    wellAfterS: seconds(wellAt - endedAt),
    pauseAfterwardsS: seconds(longestPauseMs(series, endedAt, servedAt)),
    confirmed: Object.values({ ...visit.rooms, ...visit.tallies }).flat().length,
  };
  trace("lab", `===== ${name}: ${JSON.stringify({ ...figures, faults })}`);
  return { figures, faults };
}
