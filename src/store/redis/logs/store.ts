/** Keeps logs in Redis or Valkey: on one server, behind sentinels, or in a Redis Cluster. See README.md. */
import { fromUtf8, hex } from "../../../lib/bytes.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import type { Random } from "../../../lib/random.ts";
import type { Warning } from "../../../lib/warning.ts";
import type { Histogram } from "../../../lib/load/tally.ts";
import { type BrokerTls, checkBrokerTls, checkBrokerTlsFiles } from "../../../lib/net/broker_tls.ts";
import { loadRedis } from "../../../lib/net/redis/redis.ts";
import { RedisConnector } from "../../../lib/net/redis/redis_connector.ts";
import { parseRedisUrl, REDIS_FORMS } from "../../../lib/net/redis/redis_url.ts";
import { isBacklogWrite } from "../../log/backlogs.ts";
import {
  type Edit,
  INTERNAL_PREFIX,
  isInternal,
  type ListQuery,
  type LogStore,
  type Query,
  type Slice,
  type TimeBounds,
  type Write,
  type Written,
} from "../../log/store.ts";
import type { PeerLinksContext, RedisAccess, RunStep, Space, Subscription } from "../calls/access.ts";
import { Appends } from "./appends.ts";
import { RedisArchive } from "./archive.ts";
import { RedisBacklogs, type RunInBucket } from "./backlogs.ts";
import { Bucket, type BucketOptions, failure } from "../calls/bucket.ts";
import { Canaries } from "../calls/canaries.ts";
import { Checkup } from "../calls/checkup.ts";
import { bucketOf, bucketPrefix, BUCKETS } from "../calls/keys.ts";
import { LogWatches } from "./log_watches.ts";
import { Masters } from "../calls/masters.ts";
import { MoveTarget } from "./move_target.ts";
import { PeerLinks } from "../losses/peer_links.ts";
import {
  compareNames,
  type DueSlice,
  editStep,
  listStep,
  plainStep,
  readStep,
  type Step,
  wipeStep,
  WriteStep,
} from "./steps.ts";
import { Subscriptions } from "../calls/subscriptions.ts";
import { Tenants, type TenantsOptions } from "../calls/tenants.ts";
import { type Surroundings, Topology } from "../calls/topology.ts";
import { type Peers, Verdicts } from "../losses/verdicts.ts";
import { Writers } from "../losses/writers.ts";

/** How many bytes of calls may wait for Redis. Each call counts with its entries and `STEP_BYTES`. */
const REDIS_WAITING_BYTES_MAX = 64 * 1_024 * 1_024;
const STEP_BYTES = 512;
const STORE_ID_BYTES = 8;
/** How long a node without peers waits at its end for Redis to remove its lease, in milliseconds. */
const QUIT_MS = 500;
/** A listing skips ahead to this name, which sorts after nearly all internal ones. */
const AFTER_INTERNAL = `${INTERNAL_PREFIX}\u{10ffff}`;
const NO_PEERS: Peers = { isGuest: false, timeoutMs: 5_000, ask() {} };
const PROBE: Step = plainStep(undefined, { kind: "probe" }, () => {});
const ONLY_INFO: Query = { direction: "forward", limit: 0, bytesMax: 0, isFresh: true };

export interface RedisLogStoreOptions extends TenantsOptions {
  /** The URL of one server, of servers of a Redis Cluster, or of sentinels. */
  readonly url: string;
  readonly redisTls?: BrokerTls | undefined;
  /** How many replicas must have a write before it is acknowledged. Default: one, while one works. */
  readonly redisReplicas?: number | undefined;
  /** The name of the option that has the URL, for errors. Default `logs.store`. */
  readonly option?: string;
  /** The maximum size of the entries of one log. Redis's own `maxmemory` bounds all logs together. */
  readonly bytesMax: number;
  readonly clock: Clock;
  readonly random: Random;
}

export class RedisLogStore implements LogStore, RedisAccess {
  readonly archive: RedisArchive;
  readonly moveTarget: MoveTarget;
  readonly #options: RedisLogStoreOptions;
  readonly #life = new AbortController();
  readonly #surroundings: Surroundings;
  readonly #topology: Topology;
  readonly #checkup: Checkup;
  readonly #masters: Masters;
  readonly #subscriptions: Subscriptions;
  readonly #watches: LogWatches;
  readonly #backlogs: RedisBacklogs;
  readonly #database: number;
  readonly #tenants: Tenants;
  readonly #started = Promise.withResolvers<Verdicts>();
  #writers: Writers;
  #peers: PeerLinks | undefined;
  /** Undefined until the store has started. */
  #verdicts: Verdicts | undefined;
  /** Empty until the store has started. */
  #buckets: readonly Bucket[] = [];
  #shared: BucketOptions | undefined;
  #waitingBytes = 0;

  /** Throws `invalid-option` for an invalid `url` or `redisTls`. */
  constructor(options: RedisLogStoreOptions) {
    const { url, option = "logs.store", redisTls, clock, random, logger } = this.#options = options;
    checkBrokerTls(redisTls, "redisTls");
    const parsed = parseRedisUrl(url, option, `"embedded", ${REDIS_FORMS}`);
    const { signal } = this.#life;
    const tenants = new Tenants({ open: (space) => this.#open(space, undefined) }, options);
    this.#tenants = tenants;
    this.#writers = new Writers(hex(random.bytes(STORE_ID_BYTES)), tenants.runAsOwner);
    const probe = (): Promise<void> => this.#probe();
    const canaries = new Canaries(this, options.clusterName);
    this.#checkup = new Checkup({
      url: parsed.shown,
      option,
      clock,
      logger,
      signal,
      tenants,
      canaries,
      probe,
      warnings: () => [...this.#topology.warnings, ...this.#masters.warnings],
    });
    this.#surroundings = { clock, signal, complain: (...reason) => this.#checkup.complain(...reason) };
    this.#database = parsed.database;
    this.#topology = new Topology(
      new RedisConnector(parsed, redisTls, clock, random),
      random,
      this.#surroundings,
    );
    this.#subscriptions = new Subscriptions(this.#topology, this.#surroundings);
    this.#watches = new LogWatches({
      clusterName: options.clusterName,
      database: parsed.database,
      clock,
      subscriptions: this.#subscriptions,
      look: (name) => this.#read(name, ONLY_INFO),
    });
    this.#masters = new Masters(this.#topology, random, this.#surroundings, {
      replicas: options.redisReplicas,
    });
    const run: RunInBucket = (bucket, step) => this.#run(bucket, step);
    const runAfterVerdict: RunInBucket = (bucket, step) => this.#runAfterVerdict(bucket, step);
    this.moveTarget = new MoveTarget(this, options.clusterName, run, runAfterVerdict);
    this.#backlogs = new RedisBacklogs(this, options.clusterName, run, runAfterVerdict);
    this.archive = new RedisArchive({
      clusterName: options.clusterName,
      backlogs: this.#backlogs,
      run,
      list: (query, ofHistories) => this.list(query, ofHistories),
      wipe: (name, goal) => this.#wipe(name, goal),
      masterOf: (bucket) => this.#topology.masterOf(bucketPrefix(options.clusterName, bucket))?.address,
      fullness: () => this.#masters.fullness,
      isCrowded: () => this.#masters.isCrowded,
      memoryOf: (bucket) => this.#masters.ready(bucketPrefix(options.clusterName, bucket)),
      clock,
    });
  }

  /** Why Redis cannot be used, and the remedy. Like `warnings`, it may be shown to anybody. */
  get outage(): Warning | undefined {
    return this.#checkup.outage;
  }

  /** See `Checkup.failure`. */
  get failure(): string | undefined {
    return this.#checkup.failure;
  }

  /** What else an operator must mend. */
  get warnings(): Warning[] {
    return this.#checkup.warnings;
  }

  /** False until Redis has said that the data belong to this cluster, unless Redis is away. */
  get isReady(): boolean {
    return this.#tenants.isOwner ?? this.failure !== undefined;
  }

  get roundTripMs(): Histogram {
    return this.#masters.roundTripMs;
  }

  /** How many boundaries of buckets this node has seen, by their verdict. */
  get boundaries(): Readonly<Record<"clean" | "lossy", number>> | undefined {
    return this.#verdicts?.counts;
  }

  /** Lets the verdicts count on this node's peers. Must run before the store and the links start. */
  join(context: PeerLinksContext): void {
    this.#writers = new Writers(context.links.incarnation, this.#tenants.runAsOwner);
    this.#peers = new PeerLinks(context, this.#writers, this.#started.promise);
  }

  /** Leaves what this node has seen with its peers, so that no verdict waits for it. It must not write afterwards. */
  async leave(): Promise<void> {
    const verdicts = this.#verdicts, { promise, resolve } = Promise.withResolvers<void>();
    if (verdicts === undefined || this.#peers?.handOver(verdicts.handover) === true) return;
    const late = this.#options.clock.timer(QUIT_MS, resolve);
    await Promise.race([this.#writers.quit().catch(() => {}), promise]);
    late.cancel();
  }

  async start(): Promise<void> {
    const { redisTls, clusterName, bytesMax, clock, logger } = this.#options;
    const [{ evaluate, runScript }] = await Promise.all([
      import("../calls/call_tcp.ts"),
      loadRedis(),
      checkBrokerTlsFiles(redisTls),
    ]);
    if (this.#life.signal.aborted || this.#buckets.length > 0) return;
    const forCalls = {
      database: this.#database,
      storeId: this.#writers.id,
      bytesMax: Math.min(bytesMax, Number.MAX_SAFE_INTEGER),
    };
    const shared = this.#shared = {
      ...this.#surroundings,
      ...forCalls,
      appends: new Appends({ ...forCalls, clock, evaluate }),
      topology: this.#topology,
      masters: this.#masters,
      tenants: this.#tenants,
      runScript,
      trouble: () => this.#checkup.trouble,
      evicted: () => this.#checkup.evicted(),
      shed: (name: string) => this.#checkup.shed(name),
    };
    this.#buckets = Array.from(
      { length: BUCKETS },
      (_, index) => new Bucket(bucketPrefix(clusterName, index), shared),
    );
    this.#verdicts = new Verdicts({
      buckets: this.#buckets,
      writers: this.#writers,
      peers: this.#peers ?? NO_PEERS,
      clock,
      logger,
      signal: this.#life.signal,
      settled: (bucket, isLossy) => this.#settled(bucket, isLossy),
    });
    this.#started.resolve(this.#verdicts);
    this.#topology.connect();
    this.#checkup.start();
  }

  async stop(): Promise<void> {
    this.#life.abort();
    this.#watches.end();
  }

  write(name: string, write: Write): Promise<Written> {
    if (isBacklogWrite(write)) return this.#backlogs.write(name, write);
    if (
      write.kind === "erase" || write.kind === "clear" || write.kind === "configure" || write.kind === "trim"
    ) {
      return this.#edit(name, write);
    }
    return this.#run(bucketOf(name), new WriteStep(name, write));
  }

  /** Every read that asks the master is fresh. */
  async read(name: string, query: Query): Promise<Slice> {
    return (query.mayLag === true ? this.peek(name, query) : undefined) ?? await this.#read(name, query);
  }

  peek(name: string, query: Query): Slice | undefined {
    // The notices of a log have its entries, and reach a stranger, too.
    return this.#tenants.isOwner === true ? this.#watches.peek(name, query) : undefined;
  }

  timeOf(name: string): TimeBounds | undefined {
    const prefix = this.#buckets[bucketOf(name)]?.prefix;
    return prefix === undefined ? undefined : this.#masters.timeOf(prefix);
  }

  async list({ prefix, after, limit }: ListQuery, ofHistories = false): Promise<string[]> {
    // Names are spread evenly, so a few from each bucket are nearly always enough.
    const share = Math.min(Math.ceil(2 * limit / BUCKETS) + 4, 1_000);
    const isListed = (name: string): boolean => isInternal(name) === isInternal(prefix);
    let names: string[] = [];
    for (let from: string | undefined = after; from !== undefined && names.length < limit;) {
      const step = listStep({ prefix, after: from, limit: share }, ofHistories);
      const pages = await Promise.all(
        Array.from({ length: BUCKETS }, (_, bucket) => this.#run(bucket, step)),
      );
      // A bucket that has filled its page may have more names, so the list is complete only up to that page's end.
      const end: string | undefined = pages.filter(({ length }) => length >= share)
        .map((page) => page.at(-1) as string).sort(compareNames)[0];
      const found = pages.flat().filter((name) => end === undefined || compareNames(name, end) <= 0);
      names = names.concat(found.filter(isListed).sort(compareNames));
      from = end === undefined || isListed(end) ? end : [end, AFTER_INTERNAL].sort(compareNames)[1];
    }
    return names.slice(0, limit);
  }

  watch(name: string, changed: () => void): Unsubscribe {
    return this.#backlogs.watch(name, changed) ?? this.#watches.add(name, changed);
  }

  open(space: Space): RunStep {
    return this.#open(space, this.#tenants);
  }

  subscribe(subscription: Subscription): Unsubscribe {
    this.#subscriptions.add({
      ...subscription,
      received: (message) => subscription.received(fromUtf8(message)),
    });
    return () => this.#subscriptions.remove(subscription.channel);
  }

  #open(space: Space, tenants: Tenants | undefined): RunStep {
    let bucket: Bucket | undefined;
    const create = (shared: BucketOptions): Bucket => {
      const created = new Bucket(space.prefix, { ...shared, tenants }, space);
      created.continuity.changed = (_, before) => before && this.#verdicts?.survey();
      return created;
    };
    return (step) => this.#runIn(bucket ??= this.#shared && create(this.#shared), step);
  }

  #read(name: string, query: Query): Promise<DueSlice> {
    const step = readStep(name, query), bucket = bucketOf(name);
    return this.#watches
      .observe(
        name,
        query.needsVerdict === true ? this.#runAfterVerdict(bucket, step) : this.#run(bucket, step),
      );
  }

  #runAfterVerdict<Result>(bucket: number, step: Step<Result>): Promise<Result> {
    const run: RunStep = (step) => this.#run(bucket, step);
    return this.#verdicts?.after(bucket, step, run) ?? run(step);
  }

  #settled(bucket: number, isLossy: boolean): void {
    this.#watches.settled(bucket, isLossy);
    if (isLossy) this.#backlogs.announce(bucket);
  }

  async #edit(name: string, edit: Edit): Promise<Written> {
    const { wipeGoal, ...written } = await this.#run(bucketOf(name), editStep(name, edit));
    this.#watches.edited(name);
    if (wipeGoal > 0) await this.#wipe(name, wipeGoal);
    return written;
  }

  async #wipe(name: string, goal: number): Promise<void> {
    for (let isDone = false; !isDone;) isDone = await this.#run(bucketOf(name), wipeStep(name, goal));
  }

  #run<Result>(index: number, step: Step<Result>): Promise<Result> {
    return this.#runIn(this.#buckets[index], step);
  }

  async #runIn<Result>(bucket: Bucket | undefined, step: Step<Result>): Promise<Result> {
    const bytes = step.bytes + STEP_BYTES;
    if (bucket === undefined || this.#life.signal.aborted) {
      throw failure(step, "not-running", "this node is not running");
    }
    if (this.#waitingBytes >= REDIS_WAITING_BYTES_MAX) {
      throw failure(step, "backpressure", `${this.#waitingBytes} bytes already wait for it; try again later`);
    }
    this.#waitingBytes += bytes;
    try {
      return await bucket.run(step);
    } finally {
      this.#waitingBytes -= bytes;
    }
  }

  /** Runs the script once on each master, and renews this node's lease. */
  async #probe(): Promise<void> {
    const byMaster = new Map(
      this.#buckets.map((bucket) => [this.#topology.masterOf(bucket.prefix)?.address, bucket]),
    );
    // The renewal proves the same of its own master, because all scripts begin alike.
    byMaster.delete(this.#topology.masterOf(this.#tenants.prefix)?.address);
    const renewed = this.#writers.renew(this.#peers?.isGuest === true);
    await Promise.all([renewed, ...Array.from(byMaster.values(), (bucket) => bucket.run(PROBE))]);
    if (this.#writers.vanished.length > 0) this.#verdicts?.survey();
    if (this.#subscriptions.isFailing) throw failure(PROBE, "unavailable", this.#checkup.trouble);
  }
}
