/** The leader's part in a move: README.md explains its steps. */
import { FlotillaError, hasCode, reasonOf, restoring } from "../../lib/errors.ts";
import type { Stage } from "../embedded/codecs.ts";
import type { LogCopy } from "../embedded/copy.ts";
import { exists, type Head } from "../embedded/head.ts";
import { isFrozen, stageOf } from "../embedded/move.ts";
import { type LogTable, MOVE_NAME } from "../embedded/table.ts";
import { INTERNAL_PREFIX } from "../log/store.ts";
import type { MoveContext } from "../context.ts";
import { copyConsumers, copyOnceKeys } from "./backlog_transfer.ts";
import type { SameRedis } from "./same_redis.ts";
import { evicted, Transfer } from "./transfer.ts";

export const MOVER_LOOK_MS = 200;
/** How long all connected members must have had a Redis before the move begins, in ms. */
const AGREED_MS = 1_000;
/** The pause after a failed attempt, in ms. It is longer after one that has filled Redis. */
const RETRY_MS = 2_000;
const FULL_RETRY_MS = 30_000;
/** The logs are frozen when a pass over the changed ones has taken at most this many ms, or after so many passes. */
const SHORT_PASS_MS = 200;
const PASSES_MAX = 8;

interface MoverContext extends MoveContext {
  readonly copy: LogCopy;
  readonly sameRedis: SameRedis;
}

export class Mover {
  readonly #context: MoverContext;
  #agreedSince = Infinity;
  #dueAt = 0;
  #fullRetryMs = FULL_RETRY_MS;

  constructor(context: MoverContext) {
    this.#context = context;
  }

  /** The nodeIds of the members that are down, while the move waits for them. */
  get awaited(): string[] {
    const { links, copy, locations, clock, absentMs } = this.#context;
    if (copy.table.move !== undefined || clock.now() >= this.#agreedSince + absentMs) return [];
    const present = [links.nodeId, ...locations.peers.map((peer) => peer.nodeId)];
    return copy.host.members().filter((member) => !present.includes(member));
  }

  get #isWanted(): boolean {
    const { copy: { table }, locations } = this.#context;
    if (isFrozen(table)) return stageOf(table) === "frozen";
    return locations.membersWithoutRedis.length === 0 &&
      (locations.own === "embedded" || locations.members.some((peer) => locations.of(peer) === "embedded"));
  }

  /** Must be called every `MOVER_LOOK_MS`. */
  look(): void {
    const { copy, locations, clock, logger, leads } = this.#context, now = clock.now();
    this.#agreedSince = this.#isWanted ? Math.min(this.#agreedSince, now) : Infinity;
    if (this.#agreedSince === Infinity || !leads()) return locations.announce({ trouble: undefined });
    const isAgreed = isFrozen(copy.table) ||
      (now >= this.#agreedSince + AGREED_MS && this.awaited.length === 0);
    if (now < this.#dueAt || !isAgreed) return;
    this.#dueAt = Infinity;
    this.#move().then(() => 0, (thrown: unknown) => {
      if (!leads() || !this.#isWanted) return 0;
      const trouble = reasonOf(thrown);
      if (trouble !== locations.trouble) {
        logger.warn("cannot move the logs to Redis yet", { reason: trouble });
      }
      locations.announce({ trouble });
      if (isFrozen(copy.table)) return MOVER_LOOK_MS;
      return hasCode(thrown, "store-full") ? (this.#fullRetryMs *= 2) / 2 : RETRY_MS;
    }).then((pauseMs) => this.#dueAt = clock.now() + pauseMs);
  }

  async #move(): Promise<void> {
    const { copy, locations, redisLogs, clock, logger, leads } = this.#context;
    const target = redisLogs.moveTarget, since = clock.now();
    const table = await copy.current((table) => table), { generation } = copy;
    const confirm = (): Promise<void> =>
      copy.current((current) => {
        if (current.hold !== undefined) throw restoring("copy the logs");
        if (current === table && copy.generation === generation && leads() && this.#isWanted) return;
        throw new FlotillaError("no-leader", "the members of the cluster have changed");
      });
    if (table.move === undefined) await this.#enter("begun");
    const move = (table.move as Head).createdAt, logs = logNamesIn(table).length - 1;
    const generations = await target.generations();
    const demandSteadyRedis = async (): Promise<void> => {
      if (String(await target.generations()) === String(generations)) return;
      throw new FlotillaError("unavailable", "Redis may have lost writes during the copy");
    };
    if (!isFrozen(table) || !(locations.own === "moved" || await target.hasAll(move))) {
      const transfer = new Transfer({ table, target, move, clock, confirm });
      await this.#copyAll(transfer, table, demandSteadyRedis).catch(async (thrown: unknown) => {
        const isLasting = hasCode(thrown, "store-full") || hasCode(thrown, "conflict");
        // Erasing does not reach the copies, and they may fill a Redis that has other work.
        if (isLasting && !isFrozen(table)) await transfer.withdraw(await this.#namesInRedis());
        throw thrown;
      }).finally(() => transfer.end());
      for (const copy of [copyConsumers, copyOnceKeys]) await copy({ table, redisLogs, confirm });
      await confirm();
      const time = Math.floor(clock.wallTime()), { eraFloor } = table.counters;
      await target.setMarker({ move, time, generation, eraFloor, generations });
      await demandSteadyRedis();
    }
    await this.#enter("moved");
    logger.info("moved the logs to Redis", { logs, ms: Math.round(clock.now() - since) });
  }

  /** Resolves when the logs are frozen and Redis has them. */
  async #copyAll(transfer: Transfer, table: LogTable, demandSteadyRedis: () => Promise<void>): Promise<void> {
    const { redis, redisLogs, locations, clock, logger } = this.#context;
    const own = logNamesIn(table), wasFrozen = isFrozen(table);
    const demandNoWarning = (): void => {
      const unproven = this.#context.sameRedis.unprovenMembers.sort().join(", ");
      if (unproven !== "") {
        throw new FlotillaError("unavailable", `these nodes do not reach the leader's Redis: ${unproven}`);
      }
      // Such as another cluster under the same name.
      if (redis.warnings.length > 0) throw new FlotillaError("conflict", redis.warnings.join("; "));
    };
    if (!wasFrozen) await transfer.check(own).then(demandNoWarning);
    logger.info("copying the logs to Redis", { logs: own.length - 1, bytes: table.bytes });
    locations.announce({ trouble: undefined });
    await transfer.copy([...new Set([...own, ...await this.#namesInRedis()])]);
    const isWhole = await transfer.verify(own);
    await demandSteadyRedis();
    if (!isWhole) throw evicted();
    if (!wasFrozen) {
      for (
        let passes = 0, since = -Infinity;
        passes < PASSES_MAX && clock.now() - since > SHORT_PASS_MS;
        passes++
      ) {
        since = clock.now();
        await transfer.copy([...transfer.changed]);
      }
      demandNoWarning();
      await this.#enter("frozen");
    }
    await transfer.copy([...transfer.changed]);
    const earlyStops = table.earlyStops.size === 0 ? [] : table.all().filter((head) => !exists(head));
    await Promise.all(earlyStops.map(({ name }) => redisLogs.write(name, { kind: "stop" })));
  }

  async #namesInRedis(): Promise<string[]> {
    const { redisLogs } = this.#context, query = { prefix: "", after: "", limit: Number.MAX_SAFE_INTEGER };
    const internal = redisLogs.list({ ...query, prefix: INTERNAL_PREFIX });
    return (await Promise.all([redisLogs.list(query, false), internal, redisLogs.list(query, true)])).flat();
  }

  async #enter(stage: Stage): Promise<void> {
    const { outcome } = await this.#context.copy.writes.add({
      name: MOVE_NAME,
      change: { kind: "move", stage },
    });
    if (outcome !== "done") throw new FlotillaError("no-leader", "the cluster was formed anew");
  }
}

function logNamesIn(table: LogTable): string[] {
  return table.all().filter(({ role }) => role === "log").map(({ name }) => name);
}
