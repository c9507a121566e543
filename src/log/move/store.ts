/** The store of a node with a Redis in its options. It uses the embedded logs for as long as its cluster does. */
import { every, type Timer } from "../../lib/clock.ts";
import { FlotillaError, notRunning, reasonOf } from "../../lib/errors.ts";
import { JOIN_MS_MAX } from "../../lib/limits.ts";
import { isFrozen, stageOf } from "../embedded/move.ts";
import type { Place } from "../embedded/places.ts";
import { bucketOf } from "../redis/keys.ts";
import type { Marker } from "../redis/move_target.ts";
import type { RedisLogStore } from "../redis/store.ts";
import type { LogStore, Slice } from "../store.ts";
import { Choice, type ChoiceContext } from "./choice.ts";
import { Mover, type MoverContext } from "./mover.ts";
import { SameRedis } from "./same_redis.ts";
import { type Side, Switch } from "./switch.ts";

/** How often a node looks at where the logs are until it uses Redis, and afterwards, in ms. */
const LOOK_MS = 10;
const SETTLED_LOOK_MS = 1_000;
const RETRY_MS = 200;

export interface MovingContext extends ChoiceContext, Pick<MoverContext, "nodeId" | "absentMs" | "leads"> {
  /** How long a call waits for a leader, in ms. */
  readonly timeoutMs: number;
}

export class MovingStore extends Switch implements LogStore {
  readonly #context: MovingContext;
  readonly #choice: Choice;
  readonly #sameRedis: SameRedis;
  readonly #mover: Mover | undefined;
  #looks: Timer | undefined;
  #dueAt = 0;
  #hostedAt = 0;
  #askedAt = -Infinity;
  #state: "new" | "running" | "stopped" = "new";
  #failure: string | undefined;

  constructor(context: MovingContext) {
    const { embedded, clock } = context, { copy, places } = embedded;
    super(embedded, clock);
    this.#context = context;
    this.#choice = new Choice(context);
    const sameRedis = this.#sameRedis = new SameRedis(places, context.redis.moveTarget, clock);
    this.#mover = copy && new Mover({ ...context, copy, places, sameRedis });
    // Until its start, that store rejects all calls at once. The embedded one would queue a write, and hold up the rest.
    this.use(context.redis);
  }

  get usesRedis(): boolean {
    const { own } = this.#context.embedded.places;
    return own === "redis" || own === "moved";
  }

  get warning(): string | undefined {
    const isOnRedis = this.#context.embedded.places.own === "redis";
    return this.#sameRedis.warning ?? (isOnRedis ? this.#choice.warning : this.#awaited);
  }

  /** Says what the move waits for. Undefined unless the embedded logs are in use. */
  get #awaited(): string | undefined {
    const { places } = this.#context.embedded, trouble = this.#failure ?? places.trouble;
    if (places.own !== "embedded") return undefined;
    if (trouble !== undefined) return `the logs cannot move to Redis: ${trouble}`;
    const lacking = places.membersWithoutRedis.map(({ nodeId }) => nodeId).sort().join(", ");
    const absent = this.#mover?.awaited.join(", ") ?? "";
    if (lacking !== "") {
      return `the logs move to Redis when these nodes have it in logs.store (--logs) or engine, too: ${lacking}`;
    }
    return absent === ""
      ? "the logs are moving to Redis"
      : `the logs move to Redis when these members are back, or after ${this.#context.absentMs} ms: ${absent}`;
  }

  async start(): Promise<void> {
    if (this.#state !== "new") return;
    this.#state = "running";
    this.use(undefined);
    await this.#context.redis.start();
    if (this.#state !== "running") return;
    this.#mover?.start();
    this.#lookEvery(LOOK_MS);
  }

  async stop(): Promise<void> {
    const { embedded, redis } = this.#context;
    this.#state = "stopped";
    this.#looks?.cancel();
    this.#mover?.stop();
    const stopped = Promise.all([embedded.stop(), redis.stop()]);
    this.use(embedded);
    this.giveUp(Infinity, () => notRunning("use a log", false));
    await stopped;
  }

  #lookEvery(ms: number): void {
    this.#looks?.cancel();
    this.#looks = every(this.#context.clock, ms, () => this.#look());
  }

  #look(): void {
    const { clock, timeoutMs } = this.#context, now = clock.now();
    this.giveUp(now - timeoutMs - JOIN_MS_MAX, () => {
      const why = this.warning ?? "this node does not know yet whether its cluster keeps them in Redis";
      return new FlotillaError("unavailable", `cannot use the logs: ${why}`);
    });
    this.#sameRedis.look();
    if (now < this.#dueAt) return;
    this.#dueAt = Infinity;
    this.#follow(now).then(() => this.#dueAt = 0, (thrown: unknown) => {
      this.#failure = reasonOf(thrown);
      this.#dueAt = clock.now() + RETRY_MS;
      this.giveUp(Infinity, () => thrown);
    });
  }

  /** The marker completes a move, so a node without a leader need not wait for the last stage. */
  async #findsMarker(now: number): Promise<boolean> {
    const { embedded: { copy }, redis } = this.#context, move = copy?.table.move;
    if (move === undefined || !isFrozen(copy?.table) || copy?.host.obstacle() === undefined) return false;
    if (now < this.#askedAt + RETRY_MS) return false;
    this.#askedAt = now;
    return await redis.moveTarget.hasAll(move.createdAt);
  }

  async #follow(now: number): Promise<void> {
    const { embedded, redis, logger, absentMs } = this.#context,
      { places, copy } = embedded,
      before = places.own as Place;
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
    const marker = entersRedis ? await redis.moveTarget.marker() : undefined;
    if (this.#state === "stopped") return;
    this.#failure = undefined;
    if (place !== before && (entersRedis || place === "embedded")) this.#context.note?.set(place === "redis");
    places.announce({ place });
    // A cluster that was formed anew may have forgotten that its logs were frozen.
    if (place === "embedded" && (before !== place || (copy?.isInService === true && !isFrozen(copy.table)))) {
      this.use(embedded);
    }
    if (!entersRedis) return;
    this.use(marker === undefined ? redis : continuing(redis, marker));
    this.#lookEvery(SETTLED_LOOK_MS);
    if (before === "embedded") logger.info("the logs are in Redis now");
  }
}

/** Until a bucket may have lost writes, it has the generation of the embedded store. So readers see no break. */
function continuing(redis: RedisLogStore, { generations, generation, eraFloor }: Marker): Side {
  const continued = (name: string, slice: Slice): Slice =>
    slice.generation === generations[bucketOf(name)]
      ? { ...slice, generation, eraFloor, lostAt: undefined, isIntact: undefined }
      : slice;
  return {
    archive: redis.archive,
    write: (name, write) => redis.write(name, write),
    list: (query) => redis.list(query),
    watch: (name, changed) => redis.watch(name, changed),
    read: async (name, query) => continued(name, await redis.read(name, query)),
    peek(name, query) {
      const slice = redis.peek(name, query);
      return slice && continued(name, slice);
    },
  };
}
