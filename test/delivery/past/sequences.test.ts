/**
 * Random sequences in one room, where nobody has the right `history`. Honest clients come and go while nodes are replaced,
 * and must get each message since their admission once. Eve is admitted and banned, and shows whatever she can make up,
 * has been given before, or has taken from others.
 */
import { describe, expect, test } from "bun:test";
import { countOf, eraOf, offsetOf, ZERO_OFFSET } from "../../../src/lib/offset.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { keyOf, positionOf } from "../../../src/protocol/events/cursor.ts";
import { numbers, record } from "../../support/log_nodes.ts";
import { firstSeed } from "../../support/measure.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { forger, pageOf, say, startSite } from "./site.ts";

const ROOM = "room:1";
const STEPS = 60;
const SEEDS = Array.from({ length: scale(1, 20) }, (_, at) => firstSeed(1) + at);

async function run(seed, options) {
  const random = seededRandom(seed);
  const pick = (items) => items[randomBelow(random, items.length)];
  await using site = await startSite(3, options);
  const running = () => site.nodes.filter(({ cluster }) => cluster.running);
  const offsets = [];
  const publish = async () => {
    const texts = numbers(offsets.length, offsets.length + 1 + randomBelow(random, 3));
    offsets.push(...await say(site, ROOM, ...texts));
  };
  // In every other run, the honest clients are admitted to a history that does not exist yet.
  if (seed % 2 === 1) await publish();

  const admittedAt = offsets.length;
  const ann = await site.traveller(site.nodes[0], {}, "ann");
  const seen = record(ann.client.channel(ROOM));
  await seen.channel.subscribe();
  const bob = { data: [], id: "" };
  const annComesBack = async () => {
    ann.comeBack(pick(running()));
    await until(
      "ann has caught up",
      () => seen.data.length >= offsets.length - admittedAt && ann.client.connected,
    );
  };
  const bobVisits = async () => {
    using page = await pageOf(pick(running()), "bob", ROOM, bob.id);
    const wanted = offsets.length - admittedAt - bob.data.length;
    await until("bob has caught up", () => page.dataOf("message").length >= wanted);
    expect(page.dataOf("gap")).toEqual([]);
    bob.data.push(...page.dataOf("message"));
    bob.id = page.lastEventId;
  };
  await bobVisits();
  await ann.leave().then(annComesBack);

  const starts = ["", "0.0.0.AAAAAAAAAAAAAAAA", bob.id.split(".").slice(3).join(".")];
  /** The number of the first message that Eve may have. Undefined until she is admitted. */
  let eveFrom;
  const madeUp = () => {
    const real = pick([ZERO_OFFSET, ...offsets]);
    const era = pick([eraOf(real), eraOf(real), eraOf(real) + 1, eraOf(offsets.at(-1) ?? real), 1]);
    return offsetOf(era, pick([countOf(real), 0, offsets.length + 5]));
  };
  const someStart = () => pick([pick(starts), pick(starts), pick(starts).replace(/\.\w+/, ".0")]);
  const judge = (data) => expect(data.filter((text) => Number(text) < eveFrom)).toEqual([]);
  const eveForges = async () => {
    eveFrom ??= offsets.length;
    using eve = await forger(pick(running()), "eve", ROOM);
    for (let count = 0; count < 5; count++) {
      const { start } = await eve.resume({
        ...pick([{ after: madeUp() }, { last: 500 }]),
        start: someStart(),
      });
      starts.push(start);
    }
    judge(eve.data);
  };
  const eveForgesAnId = async () => {
    eveFrom ??= offsets.length;
    const id = [positionOf(keyOf(`c${ROOM}`), madeUp()), someStart()].filter(Boolean).join(".");
    using page = await pageOf(pick(running()), "eve", ROOM, id);
    await publish();
    await until("the newest message", () => page.dataOf("message").includes(`${offsets.length - 1}`));
    judge(page.dataOf("message"));
  };
  const banEve = async () => {
    await pick(running()).cluster.user("eve").close();
    eveFrom = undefined;
    await publish();
  };
  const replaceNode = async (force) => {
    const old = running().find(({ cluster }) => cluster.nodeId === ann.client.nodeId);
    const next = await site.add(`node-${site.nodes.length}`);
    await until("the new node is ready", () => next.cluster.ready);
    await next.cluster.logs();
    ann.comeBack(next);
    await Promise.all([old.cluster.shutdown({ force }), force || publish()]);
    await annComesBack();
  };

  const steps = [
    publish,
    () => ann.leave().then(publish).then(annComesBack),
    bobVisits,
    eveForges,
    eveForges,
    eveForgesAnId,
    banEve,
  ];
  for (let step = 1; step <= STEPS; step++) {
    if (step % 25 === 0) await replaceNode(step === 50);
    else await pick(steps)();
  }
  await bobVisits();
  const wanted = numbers(admittedAt, offsets.length);
  await until("ann has the last message", () => seen.data.length >= wanted.length);
  expect([seen.data, bob.data, seen.recovered.slice(1).includes(false)]).toEqual([wanted, wanted, false]);
}

const TITLE = "only what was said since the admission arrives, and honest clients get all of that: seed %d";

describe("in the embedded store", () => {
  test.each(SEEDS)(TITLE, (seed) => run(seed, {}), 60_000);
});

describe.skipIf(withoutBrokers)("in Redis", () => {
  test.each(SEEDS)(TITLE, async (seed) => {
    await using redis = await someRedis();
    await run(seed + 1, { logs: { store: redis.url } });
  }, 60_000);
});
