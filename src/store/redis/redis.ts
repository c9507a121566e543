/**
 * A node's one way to Redis or Valkey: one server, sentinels, or a Redis Cluster. The logs, the shared state and the
 * index share its connections, its check of the owner, and its watch for losses. See README.md.
 */
import { fromUtf8, hex } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import type { Histogram } from "../../lib/load/tally.ts";
import { type BrokerTls, checkBrokerTls } from "../../lib/net/broker_tls.ts";
import { checkBrokerTlsFiles } from "../../lib/net/broker_tls_files.ts";
import { loadRedis } from "../../lib/net/redis/redis.ts";
import { RedisConnector } from "../../lib/net/redis/redis_connector.ts";
import { parseRedisUrl, REDIS_FORMS } from "../../lib/net/redis/redis_url.ts";
import type { Random } from "../../lib/random.ts";
import type { Warning } from "../../lib/warning.ts";
import type { PeerLinksContext, RedisAccess, RunStep, Space, Subscription } from "./calls/access.ts";
import { Bucket, type BucketOptions, failure } from "./calls/bucket.ts";
import { Canaries } from "./calls/canaries.ts";
import { Checkup } from "./calls/checkup.ts";
import { bucketPrefix, BUCKETS } from "./calls/keys.ts";
import { FullScript } from "./calls/full_script.ts";
import { JoinedCalls } from "./calls/joined_calls.ts";
import type { LogScripts } from "./calls/log_scripts.ts";
import { Masters } from "./calls/masters.ts";
import { plainStep, type Step } from "./calls/step.ts";
import { Subscriptions } from "./calls/subscriptions.ts";
import { Tenants, type TenantsOptions } from "./calls/tenants.ts";
import { type Surroundings, Topology } from "./calls/topology.ts";
import { Writers } from "./calls/writers.ts";
import { PeerLinks } from "./losses/peer_links.ts";
import { LossChecks, type Peers } from "./losses/loss_checks.ts";

const STORE_ID_BYTES = 8;
/** How long a node without peers waits at its end for Redis to remove its lease, in milliseconds. */
const QUIT_MS = 500;
const NO_PEERS: Peers = { isGuest: false, timeoutMs: 5_000, ask() {} };
const PROBE: Step = plainStep(undefined, { kind: "probe" }, () => {});

export interface RedisOptions extends TenantsOptions {
  /** The URL of one server, of servers of a Redis Cluster, or of sentinels. */
  readonly url: string;
  readonly redisTls?: BrokerTls | undefined;
  /** How many replicas must have a write before it is acknowledged. Default: one, while one works. */
  readonly redisReplicas?: number | undefined;
  /** Whether the data may vanish with Redis, without a note. */
  readonly allowInMemory: boolean;
  /** The name of the option that has the URL, for errors. Default `logs.store`. */
  readonly option?: string;
  /** The maximum size of the entries of one log. Redis's own `maxmemory` bounds all logs together. */
  readonly bytesMax: number;
  readonly clock: Clock;
  readonly random: Random;
}

export class Redis implements RedisAccess {
  /** Called when a bucket of logs has ended its loss check. */
  onSettled: (bucket: number, isLossy: boolean) => void = () => {};
  readonly options: RedisOptions;
  readonly database: number;
  readonly subscriptions: Subscriptions;
  readonly masters: Masters;
  readonly #scripts: LogScripts;
  readonly #life = new AbortController();
  readonly #surroundings: Surroundings;
  readonly #topology: Topology;
  readonly #checkup: Checkup;
  readonly #tenants: Tenants;
  readonly #started = Promise.withResolvers<LossChecks>();
  #writers: Writers;
  #peers: PeerLinks | undefined;
  /** Undefined until `start()`. */
  #lossChecks: LossChecks | undefined;
  /** Empty until `start()`. */
  #buckets: readonly Bucket[] = [];
  #shared: BucketOptions | undefined;

  /** Does not connect yet. Throws `invalid-option` for an invalid `url` or `redisTls`. */
  constructor(options: RedisOptions, scripts: LogScripts) {
    const { url, option = "logs.store", redisTls, clock, random, logger } = options;
    this.options = options;
    this.#scripts = scripts;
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
      warnings: () => [...this.#topology.warnings, ...this.masters.warnings],
      notes: () => this.masters.notes,
    });
    this.#surroundings = { clock, signal, complain: (...reason) => this.#checkup.complain(...reason) };
    this.database = parsed.database;
    this.#topology = new Topology(
      new RedisConnector(parsed, redisTls, clock, random),
      random,
      this.#surroundings,
    );
    this.subscriptions = new Subscriptions(this.#topology, this.#surroundings);
    this.masters = new Masters(this.#topology, random, this.#surroundings, {
      replicas: options.redisReplicas,
      allowInMemory: options.allowInMemory,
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

  /** See `Checkup.isServed`. */
  get isServed(): boolean {
    return this.#checkup.isServed;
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
    return this.masters.roundTripMs;
  }

  /** How many boundaries of buckets this node has seen, by the result of their loss check. */
  get boundaries(): Readonly<Record<"clean" | "lossy", number>> | undefined {
    return this.#lossChecks?.counts;
  }

  /** Lets the loss checks count on this node's peers. Must run before `start()`, and before the links start. */
  join(context: PeerLinksContext): void {
    this.#writers = new Writers(context.links.incarnation, this.#tenants.runAsOwner);
    this.#peers = new PeerLinks(context, this.#writers, this.#started.promise);
  }

  /** Leaves what this node has seen with its peers, so that no loss check waits for it. It must not write afterwards. */
  async leave(): Promise<void> {
    const lossChecks = this.#lossChecks;
    const { promise, resolve } = Promise.withResolvers<void>();
    if (lossChecks === undefined || this.#peers?.handOver(lossChecks.handover) === true) return;
    const late = this.options.clock.timer(QUIT_MS, resolve);
    await Promise.race([this.#writers.quit().catch(() => {}), promise]);
    late.cancel();
  }

  /** Connects. Each part that uses Redis may call it. */
  async start(): Promise<void> {
    const { redisTls, clusterName, bytesMax, clock, logger } = this.options;
    const [{ evaluate }] = await Promise.all([
      import("./calls/call_tcp.ts"),
      loadRedis(),
      checkBrokerTlsFiles(redisTls),
    ]);
    if (this.#life.signal.aborted || this.#buckets.length > 0) return;
    const forCalls = {
      clock,
      evaluate,
      database: this.database,
      storeId: this.#writers.id,
      bytesMax: Math.min(bytesMax, Number.MAX_SAFE_INTEGER),
    };
    const shared: BucketOptions = {
      ...this.#surroundings,
      ...forCalls,
      full: new JoinedCalls(new FullScript(this.#scripts.full, forCalls)),
      short: new JoinedCalls(this.#scripts.short(forCalls)),
      isShort: this.#scripts.isShort,
      waiting: { bytes: 0 },
      topology: this.#topology,
      masters: this.masters,
      tenants: this.#tenants,
      trouble: () => this.#checkup.trouble,
      evicted: () => this.#checkup.evicted(),
      shed: (name: string) => this.#checkup.shed(name),
    };
    this.#shared = shared;
    this.#buckets = Array.from(
      { length: BUCKETS },
      (_, index) => new Bucket(bucketPrefix(clusterName, index), shared),
    );
    this.#lossChecks = new LossChecks({
      buckets: this.#buckets,
      writers: this.#writers,
      peers: this.#peers ?? NO_PEERS,
      clock,
      logger,
      signal: this.#life.signal,
      settled: (bucket, isLossy) => this.onSettled(bucket, isLossy),
    });
    this.#started.resolve(this.#lossChecks);
    this.#topology.connect();
    this.#checkup.start();
  }

  stop(): void {
    this.#life.abort();
  }

  /** Whether Redis has said that the data belong to this cluster. */
  get isOwner(): boolean {
    return this.#tenants.isOwner === true;
  }

  /** Returns how the keys of a bucket of logs begin. Undefined until `start()`. */
  prefixOf(bucket: number): string | undefined {
    return this.#buckets[bucket]?.prefix;
  }

  /** Returns the address of the master that has the keys with this prefix. */
  addressOf(prefix: string): string | undefined {
    return this.#topology.masterOf(prefix)?.address;
  }

  /** Runs a step in a bucket of logs. */
  run<Result>(bucket: number, step: Step<Result>): Promise<Result> {
    return this.#runIn(this.#buckets[bucket], step);
  }

  /** Like `run()`, but waits while the bucket is being checked. */
  runAfterLossCheck<Result>(bucket: number, step: Step<Result>): Promise<Result> {
    const run: RunStep = (step) => this.run(bucket, step);
    return this.#lossChecks?.after(bucket, step, run) ?? run(step);
  }

  open(space: Space): RunStep {
    return this.#open(space, this.#tenants);
  }

  subscribe(subscription: Subscription): Unsubscribe {
    this.subscriptions.add({
      ...subscription,
      received: (message) => subscription.received(fromUtf8(message)),
    });
    return () => this.subscriptions.remove(subscription.channel);
  }

  #open(space: Space, tenants: Tenants | undefined): RunStep {
    let bucket: Bucket | undefined;
    const create = (shared: BucketOptions): Bucket => {
      const created = new Bucket(space.prefix, { ...shared, tenants }, space);
      created.lastSeen.changed = (_, before) => before && this.#lossChecks?.survey();
      return created;
    };
    return (step) => this.#runIn(bucket ??= this.#shared && create(this.#shared), step);
  }

  #runIn<Result>(bucket: Bucket | undefined, step: Step<Result>): Promise<Result> {
    if (bucket !== undefined && !this.#life.signal.aborted) return bucket.run(step);
    return Promise.reject(failure(step, "not-running", "this node is not running"));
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
    if (this.#writers.vanished.length > 0) this.#lossChecks?.survey();
    if (this.subscriptions.isFailing) throw failure(PROBE, "unavailable", this.#checkup.trouble);
  }
}
