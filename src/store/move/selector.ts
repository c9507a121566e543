/** On a node with a Redis, tells `ActiveStore` which store to use: the embedded one, for as long as the cluster does. */
import { every, everyInStep, type Timer } from "../../lib/clock.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { JOIN_MS_MAX } from "../../lib/limits.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import { isFrozen, stageOf } from "../embedded/move.ts";
import type { LogLocation } from "../embedded/locations.ts";
import { bucketOf } from "../redis/calls/keys.ts";
import type { Marker } from "../redis/logs/move_target.ts";
import type { RedisLogStore } from "../redis/logs/store.ts";
import type { Slice } from "../log/store.ts";
import type { MoveContext } from "../context.ts";
import type { InnerStore } from "../active_store.ts";
import { Choice } from "./choice.ts";
import { Mover, MOVER_LOOK_MS } from "./mover.ts";
import { SameRedis } from "./same_redis.ts";

/** How often a node looks at where the logs are until it uses Redis, and afterwards, in ms. */
const LOOK_MS = 10;
const SETTLED_LOOK_MS = 1_000;
const RETRY_MS = 200;

export class Selector {
  readonly #context: MoveContext;
  readonly #choice: Choice;
  readonly #sameRedis: SameRedis;
  readonly #mover: Mover | undefined;
  #looks: Timer | undefined;
  #moverLooks: Timer | undefined;
  #dueAt = 0;
  #hostedAt = 0;
  #askedAt = -Infinity;
  #isStopped = false;
  #failure: string | undefined;

  constructor(context: MoveContext) {
    const { embedded: { copy } } = this.#context = context;
    this.#choice = new Choice(context);
    const sameRedis = this.#sameRedis = new SameRedis(context);
    this.#mover = copy && new Mover({ ...context, copy, sameRedis });
  }

  get warning(): Warning | undefined {
    const isOnRedis = this.#context.locations.own === "redis";
    return this.#sameRedis.warning ?? (isOnRedis ? this.#choice.warning : this.#awaited);
  }

  /** Says what the move waits for. Undefined unless the embedded logs are in use. */
  get #awaited(): Warning | undefined {
    const { locations } = this.#context, trouble = this.#failure ?? locations.trouble;
    if (locations.own !== "embedded") return undefined;
    if (trouble !== undefined) return asWarning(`the logs cannot move to Redis: ${trouble}`);
    const lacking = locations.membersWithoutRedis.map(({ nodeId }) => nodeId).sort().join(", ");
    const absent = this.#mover?.awaited.join(", ") ?? "";
    if (lacking !== "") {
      return asWarning(
        `the logs move to Redis when these nodes have it in logs.store (--logs) or engine, too: ${lacking}`,
      );
    }
    return absent === "" ? asWarning("the logs are moving to Redis") : asWarning(
      `the logs move to Redis when these members are back, or after ${this.#context.absentMs} ms: ${absent}`,
    );
  }

  async start(): Promise<void> {
    this.#context.activeStore.use(undefined);
    await this.#context.redisLogs.start();
    if (this.#isStopped) return;
    this.#moverLooks = this.#mover && every(this.#context.clock, MOVER_LOOK_MS, () => this.#mover?.look());
    this.#lookEvery(LOOK_MS);
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    this.#looks?.cancel();
    this.#moverLooks?.cancel();
    return this.#context.redisLogs.stop();
  }

  #lookEvery(ms: number): void {
    this.#looks?.cancel();
    this.#looks = everyInStep(this.#context.clock, ms, () => this.#look());
  }

  #look(): void {
    const { activeStore, clock, proposalTimeoutMs } = this.#context, now = clock.now();
    activeStore.giveUp(now - proposalTimeoutMs - JOIN_MS_MAX, () => {
      const why = this.warning ?? "this node does not know yet whether its cluster keeps them in Redis";
      return new FlotillaError("unavailable", `cannot use the logs: ${why}`);
    });
    this.#sameRedis.look();
    if (now < this.#dueAt) return;
    this.#dueAt = Infinity;
    this.#follow(now).then(() => this.#dueAt = 0, (thrown: unknown) => {
      this.#failure = reasonOf(thrown);
      this.#dueAt = clock.now() + RETRY_MS;
      activeStore.giveUp(Infinity, () => thrown);
    });
  }

  /** The marker completes a move, so a node without a leader need not wait for the last stage. */
  async #findsMarker(now: number): Promise<boolean> {
    const { embedded: { copy }, redisLogs } = this.#context, move = copy?.table.move;
    if (move === undefined || !isFrozen(copy?.table) || copy?.host.obstacle() === undefined) return false;
    if (now < this.#askedAt + RETRY_MS) return false;
    this.#askedAt = now;
    return await redisLogs.moveTarget.hasAll(move.createdAt);
  }

  async #follow(now: number): Promise<void> {
    const { activeStore, embedded, locations, redisLogs, logger, absentMs } = this.#context;
    const { copy } = embedded, before = locations.own as LogLocation;
    if (before === "moved") return;
    const hasMoved = stageOf(copy?.table) === "moved" ||
      locations.peers.some((peer) => locations.of(peer) === "moved") || await this.#findsMarker(now);
    // A node without a copy chooses again when the members that it has followed are gone.
    if (copy !== undefined || locations.members.some((peer) => locations.of(peer) !== "redis")) {
      this.#hostedAt = now;
    }
    const isSettled = before === "redis" || (before === "embedded" && now <= this.#hostedAt + absentMs);
    const location = hasMoved ? "moved" : isSettled ? before : await this.#choice.next();
    const entersRedis = location !== before && (location === "redis" || location === "moved");
    const marker = entersRedis ? await redisLogs.moveTarget.marker() : undefined;
    if (this.#isStopped) return;
    this.#failure = undefined;
    if (location !== before && (entersRedis || location === "embedded")) {
      this.#context.note?.set(location === "redis");
    }
    locations.announce({ location });
    // A cluster that was formed anew may have forgotten that its logs were frozen.
    if (
      location === "embedded" &&
      (before !== location || (copy?.isInService === true && !isFrozen(copy.table)))
    ) {
      activeStore.use(embedded);
    }
    if (!entersRedis) return;
    activeStore.use(marker === undefined ? redisLogs : continuing(redisLogs, marker));
    this.#lookEvery(SETTLED_LOOK_MS);
    if (before === "embedded") logger.info("the logs are in Redis now");
  }
}

/** Until a bucket may have lost writes, it has the generation of the embedded store. So readers see no break. */
function continuing(redisLogs: RedisLogStore, { generations, generation, eraFloor }: Marker): InnerStore {
  const continued = (name: string, slice: Slice): Slice =>
    slice.generation === generations[bucketOf(name)]
      ? { ...slice, generation, eraFloor, lostAt: undefined, isIntact: undefined }
      : slice;
  return {
    archive: redisLogs.archive,
    write: (name, write) => redisLogs.write(name, write),
    list: (query) => redisLogs.list(query),
    watch: (name, changed) => redisLogs.watch(name, changed),
    read: (name, query) => redisLogs.read(name, query).then((slice) => continued(name, slice)),
    peek(name, query) {
      const slice = redisLogs.peek(name, query);
      return slice && continued(name, slice);
    },
  };
}
