/**
 * The only wrapper around the stores of logs. It passes each call to the store in use, counts the writes, and notices
 * outages. While no store is in use, the calls wait, and writes keep their order. Every publication with history passes
 * here, so outside of a move a call must cost no more than one `then`.
 */
import type { Clock } from "../lib/clock.ts";
import { Deque } from "../lib/collections/deque.ts";
import { OrderedNameMap } from "../lib/collections/name_map.ts";
import { FlotillaError, hasReason, notRunning } from "../lib/errors.ts";
import type { Unsubscribe } from "../lib/events.ts";
import type { Fence } from "../lib/fence.ts";
import type { Logger } from "../lib/logger.ts";
import type { LogArchive } from "./log/archive.ts";
import { StoreHealth } from "./log/health.ts";
import type { ListQuery, LogStore, Query, Slice, TimeBounds, Write, Written } from "./log/store.ts";

/** How many bytes of calls may wait. Each call counts with its entries and `CALL_BYTES`. The stores take twice as much. */
const WAITING_BYTES_MAX = 32 * 1_048_576;
const CALL_BYTES = 512;

/** The embedded store, or Redis. */
export interface InnerStore extends Omit<LogStore, "start" | "stop"> {
  readonly archive: LogArchive;
}

interface Waiting {
  readonly since: number;
  readonly bytes: number;
  run(): void;
  reject(thrown: unknown): void;
}

interface Watch {
  readonly name: string;
  readonly changed: () => void;
  end: Unsubscribe | undefined;
}

export class ActiveStore implements LogStore {
  /** Writes wait for it, so that none overtakes a ban. */
  fence: Pick<Fence, "turn"> = { turn: undefined };
  /** Counts this node's writes by what became of them. */
  readonly writes: { answered: number; full: number; failed: number } = { answered: 0, full: 0, failed: 0 };
  readonly health: StoreHealth;
  /** The store in use, without the counting and the shared reads. Peers and probes call it. */
  readonly inner: InnerStore & { readonly usesRedis: boolean };
  readonly #embedded: InnerStore & LogStore;
  /** The embedded store, if this node has a Redis to which it can move. */
  readonly #movable: InnerStore | undefined;
  readonly #clock: Pick<Clock, "now">;
  /** The calls that the embedded store has refused were made before those that it has not seen. */
  readonly #refused = new Deque<Waiting>();
  readonly #unsent = new Deque<Waiting>();
  readonly #watches = new Set<Watch>();
  #store: InnerStore | undefined;
  #isFrozen = false;
  #embeddedWrites = 0;
  #fencedWrites = 0;
  #waitingBytes = 0;
  /** The reads that have begun in this microtask, by their query. */
  #reads = new OrderedNameMap<Promise<Slice>>();

  constructor(embedded: InnerStore & LogStore, redis: InnerStore | undefined, clock: Clock, logger: Logger) {
    this.#embedded = embedded;
    this.#movable = redis && embedded;
    // Until its start, Redis rejects all calls at once. The embedded store would queue a write, and hold up the rest.
    this.#store = redis ?? embedded;
    this.#clock = clock;
    const store = (): InnerStore | undefined => this.#store;
    const archive: LogArchive = {
      get fullness() {
        return store()?.archive.fullness ?? {};
      },
      backlogs: {
        leaseTable: (isFresh) => this.#call(({ archive }) => archive.backlogs.leaseTable(isFresh)),
        pending: (query) => this.#call(({ archive }) => archive.backlogs.pending(query)),
        census: (query) => this.#call(({ archive }) => archive.backlogs.census(query)),
      },
      survey: (query) => this.#call(({ archive }) => archive.survey(query)),
      export: (name, limit, bytesMax) => this.#call(({ archive }) => archive.export(name, limit, bytesMax)),
      holding: () => this.#call(({ archive }) => archive.holding()),
      hold: (token) => this.#call(({ archive }) => archive.hold(token)),
      lock: (token) => this.#call(({ archive }) => archive.lock(token)),
      load: (token, name, piece) => this.#call(({ archive }) => archive.load(token, name, piece)),
      release: (token) => this.#call(({ archive }) => archive.release(token)),
      unreached: () => this.#call(({ archive }) => archive.unreached()),
      relieve: async () => await store()?.archive.relieve?.(),
    };
    this.inner = {
      archive,
      get usesRedis() {
        return (store() ?? embedded) !== embedded;
      },
      write: (name, write) => this.#call((store) => store.write(name, write), write),
      read: (name, query) => this.#call((store) => store.read(name, query)),
      list: (query) => this.#call((store) => store.list(query)),
      timeOf: (name) => this.timeOf(name),
      watch: (name, changed) => this.watch(name, changed),
    };
    this.health = new StoreHealth(this.inner, clock, logger);
  }

  /** Whether calls wait for the end of a move, or for a ban. */
  get isHolding(): boolean {
    return (this.#isFrozen && this.#waitingBytes > 0) || this.#fencedWrites > 0;
  }

  start(): Promise<void> {
    return this.#embedded.start();
  }

  stop(): Promise<void> {
    const stopped = this.#embedded.stop();
    this.health.stop();
    this.use(this.#embedded);
    this.giveUp(Infinity, () => notRunning("use a log", false));
    return stopped;
  }

  write(name: string, write: Write): Promise<Written> {
    const { turn } = this.fence;
    const written = turn === undefined ? this.#route.write(name, write) : this.#writeAfter(turn, name, write);
    written.then(this.#countAnswer, this.#countFailure);
    return written;
  }

  #writeAfter(turn: Promise<void>, name: string, write: Write): Promise<Written> {
    this.#fencedWrites++;
    return turn.then(() => {
      this.#fencedWrites--;
      return this.#route.write(name, write);
    });
  }

  /** Equal reads that begin together share one result. All readers at the end of a log do so when it changes. */
  readonly read = (name: string, query: Query): Promise<Slice> => {
    // A feed is the only reader that may lag, and its followers share each read already.
    if (query.isFresh || query.mayLag === true) return this.health.observe(this.#route.read(name, query));
    const key =
      `${query.direction} ${query.offset} ${query.limit} ${query.bytesMax} ${query.isLive} ${query.awaitsLossCheck} ${name}`;
    // After `clear()`, V8 would keep all earlier slices until its next full garbage collection.
    if (this.#reads.size === 0) queueMicrotask(() => void (this.#reads = new OrderedNameMap()));
    const slice = this.#reads.get(key) ?? this.health.observe(this.#route.read(name, query));
    this.#reads.set(key, slice);
    return slice;
  };

  peek(name: string, query: Query): Slice | undefined {
    return this.#store?.peek?.(name, query);
  }

  timeOf(name: string): TimeBounds | undefined {
    return this.#store?.timeOf?.(name);
  }

  list(query: ListQuery): Promise<string[]> {
    return this.health.observe(this.#route.list(query));
  }

  readonly watch = (name: string, changed: () => void): Unsubscribe => {
    if (this.#movable === undefined) return this.#embedded.watch(name, changed);
    const watch: Watch = { name, changed, end: this.#store?.watch(name, changed) };
    this.#watches.add(watch);
    return () => void (this.#watches.delete(watch) && watch.end?.());
  };

  /** Does nothing if `store` is in use, except that it gives frozen embedded logs another try. */
  use(store: InnerStore | undefined): void {
    const watches = store === this.#store ? [] : [...this.#watches];
    this.#store = store;
    for (const watch of watches) {
      watch.end?.();
      watch.end = store?.watch(watch.name, watch.changed);
    }
    this.#release();
    // The store in Redis reports a change when its subscription begins.
    if (store === this.#embedded) watches.forEach((watch) => this.#watches.has(watch) && watch.changed());
  }

  /** Rejects the calls that have waited since `time` or longer. They have changed nothing. */
  giveUp(time: number, error: () => unknown): void {
    for (const queue of [this.#refused, this.#unsent]) {
      while (queue.size > 0 && (queue.front() as Waiting).since <= time) this.#take(queue).reject(error());
    }
  }

  readonly #countAnswer = ({ outcome }: Written): void =>
    void this.writes[outcome === "full" ? "full" : "answered"]++;

  readonly #countFailure = (thrown: unknown): void => {
    this.writes.failed++;
    this.health.failed(thrown);
  };

  /** The store in use itself, unless a move may hold the call back. */
  get #route(): InnerStore {
    const store = this.#store;
    return store === undefined || store === this.#movable || this.#embeddedWrites > 0 ? this.inner : store;
  }

  #call<Result>(run: (store: InnerStore) => Promise<Result>, write?: Write): Promise<Result> {
    const store = this.#store, mayMove = store === this.#movable;
    const mustWait = write !== undefined && (mayMove ? this.#isFrozen : this.#embeddedWrites > 0);
    if (store === undefined || mustWait) return this.#wait(this.#unsent, run, write);
    if (!mayMove) return run(store);
    if (write !== undefined) this.#embeddedWrites++;
    const ended = <Value>(value: Value): Value => {
      if (write !== undefined) this.#embeddedWrites--;
      if (this.#store !== store) this.#release();
      return value;
    };
    return run(store).then(ended, (thrown: unknown) => {
      if (!hasReason(thrown, "moved")) throw ended(thrown);
      this.#isFrozen = true;
      return ended(this.#wait(this.#refused, run, write));
    });
  }

  #wait<Result>(
    queue: Deque<Waiting>,
    run: (store: InnerStore) => Promise<Result>,
    write?: Write,
  ): Promise<Result> {
    const entries = write !== undefined && "entries" in write ? write.entries : [];
    const bytes = entries.reduce((sum, { length }) => sum + length, CALL_BYTES), since = this.#clock.now();
    if (this.#waitingBytes >= WAITING_BYTES_MAX) {
      const why = `${this.#waitingBytes} bytes already wait for Redis; try again later`;
      return Promise.reject(new FlotillaError("backpressure", `cannot use a log: ${why}`));
    }
    this.#waitingBytes += bytes;
    return new Promise((resolve, reject) =>
      queue.pushBack({ since, bytes, reject, run: () => resolve(this.#call(run, write)) })
    );
  }

  #take(queue: Deque<Waiting>): Waiting {
    const waiting = queue.popFront() as Waiting;
    this.#waitingBytes -= waiting.bytes;
    return waiting;
  }

  #release(): void {
    if (
      this.#store === undefined ||
      (this.#embeddedWrites > 0 && (this.#isFrozen || this.#store !== this.#embedded))
    ) return;
    this.#isFrozen = false;
    for (const queue of [this.#refused, this.#unsent]) while (queue.size > 0) this.#take(queue).run();
  }
}
