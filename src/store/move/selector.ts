/** Tells the front of a node with a Redis which store to use: the embedded one, for as long as the cluster does. */
import { every, type Timer } from "../../lib/clock.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { JOIN_MS_MAX } from "../../lib/limits.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import { isFrozen, stageOf } from "../embedded/move.ts";
import type { Place } from "../embedded/places.ts";
import { bucketOf } from "../redis/calls/keys.ts";
import type { Marker } from "../redis/logs/move_target.ts";
import type { RedisLogStore } from "../redis/logs/store.ts";
import type { Slice } from "../log/store.ts";
import type { MoveContext } from "../context.ts";
import type { Side } from "../front.ts";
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
    const isOnRedis = this.#context.places.own === "redis";
    return this.#sameRedis.warning ?? (isOnRedis ? this.#choice.warning : this.#awaited);
  }

  /** Says what the move waits for. Undefined unless the embedded logs are in use. */
  get #awaited(): Warning | undefined {
    const { places } = this.#context, trouble = this.#failure ?? places.trouble;
    if (places.own !== "embedded") return undefined;
    if (trouble !== undefined) return asWarning(`the logs cannot move to Redis: ${trouble}`);
    const lacking = places.membersWithoutRedis.map(({ nodeId }) => nodeId).sort().join(", ");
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
    this.#context.front.use(undefined);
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
    this.#looks = every(this.#context.clock, ms, () => this.#look());
  }

  #look(): void {
    const { front, clock, proposalTimeoutMs } = this.#context, now = clock.now();
    front.giveUp(now - proposalTimeoutMs - JOIN_MS_MAX, () => {
      const why = this.warning ?? "this node does not know yet whether its cluster keeps them in Redis";
      return new FlotillaError("unavailable", `cannot use the logs: ${why}`);
    });
    this.#sameRedis.look();
    if (now < this.#dueAt) return;
    this.#dueAt = Infinity;
    this.#follow(now).then(() => this.#dueAt = 0, (thrown: unknown) => {
      this.#failure = reasonOf(thrown);
      this.#dueAt = clock.now() + RETRY_MS;
      front.giveUp(Infinity, () => thrown);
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
    const { front, embedded, places, redisLogs, logger, absentMs } = this.#context;
    const { copy } = embedded, before = places.own as Place;
    if (before === "moved") return;
    const hasMoved = stageOf(copy?.table) === "moved" ||
      places.peers.some((peer) => places.of(peer) === "moved") || await this.#findsMarker(now);
    // A node without a copy chooses again when the members that it has followed are gone.
    if (copy !== undefined || places.members.some((peer) => places.of(peer) !== "redis")) {
      this.#hostedAt = now;
    }
    const isSettled = before === "redis" || (before === "embedded" && now <= this.#hostedAt + absentMs);
    const place = hasMoved ? "moved" : isSettled ? before : await this.#choice.next();
    const entersRedis = place !== before && (place === "redis" || place === "moved");
    const marker = entersRedis ? await redisLogs.moveTarget.marker() : undefined;
    if (this.#isStopped) return;
    this.#failure = undefined;
    if (place !== before && (entersRedis || place === "embedded")) this.#context.note?.set(place === "redis");
    places.announce({ place });
    // A cluster that was formed anew may have forgotten that its logs were frozen.
    if (place === "embedded" && (before !== place || (copy?.isInService === true && !isFrozen(copy.table)))) {
      front.use(embedded);
    }
    if (!entersRedis) return;
    front.use(marker === undefined ? redisLogs : continuing(redisLogs, marker));
    this.#lookEvery(SETTLED_LOOK_MS);
    if (before === "embedded") logger.info("the logs are in Redis now");
  }
}

/** Until a bucket may have lost writes, it has the generation of the embedded store. So readers see no break. */
function continuing(redisLogs: RedisLogStore, { generations, generation, eraFloor }: Marker): Side {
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
