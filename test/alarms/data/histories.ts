/** Histories, an inbox and a log, with each kind of reader and a consumer. Some readers go away or stall in each step. */
import { setTimeout as sleep } from "node:timers/promises";
import { centrifuge } from "../../../src/addons/centrifuge/mod.ts";
import { publicationOf } from "../../../src/delivery/channel/history/page.ts";
import { until } from "../../support/until.ts";
import { idOf, Judge } from "../judge.ts";
import { INBOX, KINDS, LIVE, LOG, ROOMS, SETTLE_MS, startVisitor, USER } from "../readers.ts";
import { PEER_TIMEOUT_MS } from "../site.ts";

const TOPICS = [...ROOMS, INBOX, LOG];
/** The topics that are long enough to keep all messages of a step. */
const LONG = TOPICS.filter((topic) => topic !== "short");
const HISTORY = { entries: 1_000, ageMs: 3_600_000 };
/** How long readers that are owed nothing are watched for an alarm. */
const QUIET_MS = 300;

function write({ cluster }, topic, text) {
  if (topic === LOG) return cluster.log(LOG).append(text);
  return (topic === INBOX ? cluster.user(USER) : cluster.channel(topic)).publish(text);
}

/** Resolves with the ids of the messages that the store has. */
async function keptAt({ cluster }) {
  const { histories } = cluster.node.channels;
  const audiences = [...ROOMS.map((name) => `c${name}`), `u${USER}`];
  const pages = await Promise.all(
    audiences.map((audience) => histories.page(audience, 1_000, undefined, 1e8)),
  );
  const entries = await Array.fromAsync(cluster.log(LOG).read({ live: false }));
  const decoder = new TextDecoder();
  return new Set([
    ...pages.flatMap(({ entries }) => entries.map(publicationOf)).map(({ payload }) =>
      idOf(decoder.decode(payload.subarray(0, 12)))
    ),
    ...entries.map(({ data }) => idOf(data)),
  ]);
}

export function histories({ site, random, signal, counts, isScripted }) {
  const judge = new Judge(counts);
  const consumer = judge.record("the consumer", [...ROOMS, LIVE], { mayRepeat: true });
  const some = (items, share) => items.filter(() => random() < share);
  const publish = (topic, bytes) => judge.publish(topic, (text) => write(site.anyNode(), topic, text), bytes);
  const repeat = (topic, count, bytes) =>
    Promise.all(Array.from({ length: count }, () => publish(topic, bytes)));
  const burst = (topics = TOPICS) => Promise.all(topics.map((topic) => repeat(topic, 3)));
  let visitors;
  /** The other histories stay quiet during the step and after it. */
  let busy;
  let stepAt;
  let vanishedAt = -Infinity;

  return {
    options: {
      channels: { "room:*": { history: HISTORY }, short: { history: { entries: 60 } } },
      users: { history: HISTORY },
      logs: { clients: true },
    },

    equip({ cluster }) {
      const terms = { events: ["message"], channels: [...ROOMS, LIVE] };
      const { ready } = cluster.consume("backend", terms, (events) => {
        for (const event of events) event.type === "gap" ? consumer.told() : consumer.got(event.data);
      });
      return { protocols: [centrifuge()], ready };
    },

    async start() {
      await site.anyNode().cluster.log(LOG).append("first");
      // The first of each kind stays connected, and the second is the first to go away.
      visitors = await Promise.all(
        [0, 1].flatMap((copy) =>
          Object.keys(KINDS).map(async (kind) => ({
            ...await startVisitor(kind, `${kind} ${copy}`, site, judge, signal),
            absence: copy === 0 ? 0 : 0.6,
          }))
        ),
      );
    },

    steps: {
      /** The readers that are away then have more to catch up with than one connection carries. */
      async historyMovesOn() {
        await repeat("short", 100, 3_000);
        for (const { line } of visitors) if (line.isAway) line.breaksAfterBytes = 100_000;
      },
      /** Fills the buffers of stalled readers, and outlasts what lingers of the history. */
      async slowReaders() {
        const slow = some(visitors, 0.3);
        for (const { line } of slow) line.stall(true);
        for (let part = 0; part < 12; part++) await Promise.all([repeat("short", 20, 30_000), sleep(600)]);
        for (const { line } of slow) line.stall(false);
      },
    },

    async before() {
      stepAt = performance.now();
      for (const { line, absence } of visitors) {
        if (random() < (isScripted ? 2 : 1) * absence) line.isAway = true, line.cut();
      }
      busy = some(TOPICS, 0.5);
      await burst(some(TOPICS, 0.5));
    },

    act: () => Promise.all(some(busy, 0.5).map((topic) => publish(topic))),
    burst,

    async judge({ name, mayLose, mayAlarm, isLast }) {
      if (mayAlarm) judge.excuse();
      // A node that vanishes may have held messages without history. The consumer hears that when the node is given up.
      if (name === "crash" || name === "cutOff") vanishedAt = performance.now();
      if (stepAt < vanishedAt + 2 * PEER_TIMEOUT_MS) consumer.excuses ||= 1;
      for (const { line } of visitors) line.isAway &&= !isLast && !isScripted && random() < 0.3;
      const records = [consumer, ...visitors.flatMap(({ line, records }) => line.isAway ? [] : records)];
      let kept;
      await until("the store", async () => kept = await keptAt(site.anyNode()).catch(() => {}), SETTLE_MS);
      const owed = () => records.flatMap((record) => judge.owed(record, kept) ?? []);
      await until("the readers", () => owed().length === 0, SETTLE_MS).catch(() => {});
      const faults = owed();
      const lost = judge.lost(LONG, kept);
      if (lost.length > 0 && !mayLose) faults.push(`the acknowledged messages ${lost.slice(0, 9)} are lost`);
      await sleep(QUIET_MS);
      return [...faults, ...records.flatMap((record) => judge.check(record) ?? [])];
    },
  };
}
