/**
 * Clients chat on three nodes of examples/postgres, while nodes, PostgreSQL and the backend of a webhook fail. Rounds with
 * crashes alternate with rounds of deploys, and each ends in a checkpoint. The seed decides the choices, not the timing.
 */
import { test } from "bun:test";
import process from "node:process";
import { emptyFolder } from "../../../support/getting.ts";
import { firstSeed, report } from "../../../support/measure.ts";
import { Postgres } from "../../../support/postgres.ts";
import { startRedis } from "../../../support/redis.ts";
import { Announcer } from "./announcer.ts";
import { Audit } from "./audit.ts";
import { diceOf } from "./dice.ts";
import { hookFaults, nodeFaults, postgresFaults } from "./faults.ts";
import { Fleet } from "./fleet.ts";
import { Hook } from "./hook.ts";
import { Tables } from "./tables.ts";
import { Users } from "./users.ts";

const SECONDS = Number(process.env.BACKENDS_SECONDS ?? 300);
const STORES = process.env.BACKENDS_STORE?.split(",") ?? ["embedded", "engine"];
const ROUNDS = Math.max(2, Math.round(SECONDS / 60));

/** Repeats each of `faults` for `ms`, and each of `activities` until the faults are over. Ends early on an error. */
async function runRound(ms, faults, activities) {
  const endAt = performance.now() + ms, errors = [];
  let isOver = false;
  const repeat = async (step, goesOn) => {
    while (goesOn() && errors.length === 0) await step().catch((error) => errors.push(error));
  };
  await Promise.all([
    Promise.all(faults.map((step) => repeat(step, () => performance.now() < endAt))).then(() =>
      isOver = true
    ),
    ...activities.map((step) => repeat(step, () => !isOver)),
  ]);
  if (errors.length > 0) throw errors[0];
}

test.each(STORES)(
  "PostgreSQL and a webhook get each kept message once and know who is online, with the store %s",
  async (store) => {
    const seed = firstSeed(1), dice = diceOf(seed), counts = {};
    await using folder = emptyFolder();
    await using redis = store === "engine" ? await startRedis() : undefined;
    await using postgres = await Postgres.create();
    await using tables = await Tables.create(postgres.url);
    await using hook = await Hook.open();
    await using fleet = await Fleet.open(folder.path, {
      DATABASE_URL: postgres.url,
      ENGINE: redis?.url,
      ...hook.env,
    });
    using users = new Users(fleet);
    const announcer = new Announcer(tables.pool),
      audit = new Audit({ fleet, tables, hook, users, announcer });

    /** Returns a step that pauses, and then acts. */
    const paced = (msMin, msMax, act) => {
      const own = dice.fork();
      return () => own.pause(msMin, msMax).then(() => act(own));
    };
    /** Returns a step that causes all of `faults` in turn, in a random order. */
    const dealt = (faults) => {
      const deal = dice.fork().deck(Object.keys(faults));
      return paced(2_000, 10_000, () => {
        const name = deal();
        counts[name] = (counts[name] ?? 0) + 1;
        return faults[name]();
      });
    };
    const { deploys, killsOfAll, ...kills } = nodeFaults(fleet, dice.fork());
    // Nobody stays connected when all nodes are killed, so that has rounds of its own.
    const deploy = dealt({ deploys }), ofNodes = [dealt(kills), deploy, dealt({ killsOfAll }), deploy];
    const ofBackends = [
      dealt(postgresFaults(postgres, tables, dice.fork())),
      dealt(hookFaults(hook, dice.fork())),
    ];
    const activities = [
      paced(5, 45, (own) => users.say(own)),
      paced(100, 900, (own) => users.deleteOne(own)),
      paced(100, 900, (own) => users.comeOrGo(own)),
      paced(20, 180, (own) => announcer.announce(own, { isLate: false })),
      paced(20, 180, (own) => announcer.announce(own, { isLate: true })),
    ];

    try {
      await fleet.start(fleet.nodes);
      await users.arrive(dice);
      let chatMs = 0;
      for (let round = 0; round < ROUNDS; round++) {
        const fault = ofNodes[round % ofNodes.length], startedAt = performance.now();
        users.newRound(fault !== deploy);
        await runRound(SECONDS * 1_000 / ROUNDS, [fault, ...ofBackends], activities);
        chatMs += performance.now() - startedAt;
        await audit.checkpoint();
      }
      // No node sees these users leave, so only the store knows that they were online.
      await fleet.stop(fleet.nodes, "SIGKILL");
      users.leave();
      await fleet.start(fleet.nodes);
      await audit.checkpoint();
      await fleet.stop(fleet.nodes, "SIGTERM");
      report(`backends with the store ${store}`, {
        seed,
        chatSeconds: Math.round(chatMs / 1_000),
        ...audit.counts,
        ...users.counts,
        deleted: users.deleted.size,
        lateCommits: announcer.late,
        rollbacks: announcer.rolledBack.size,
        postgresRepeats: (await tables.rows("TABLE repeats")).length,
        webhookRepeats: hook.repeats,
        ...counts,
      });
    } catch (cause) {
      throw new Error(`FLOTILLA_SEED=${seed}: ${cause.message}\n${JSON.stringify(counts)}\n${fleet.logs}`, {
        cause,
      });
    }
  },
  (2 * SECONDS + 600) * 1_000,
);
