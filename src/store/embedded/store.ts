import { type Clock, sleep, type Timer, untilStep } from "../../lib/clock.ts";
import { FlotillaError, hasCode, hasReason, notRunning, reasonOf } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { type Random, randomBelow } from "../../lib/random.ts";
import { MAKES_ROOM, STORE_TIME, TRIM, UPKEEP } from "../../peers/link/capabilities.ts";
import type { Links, Session } from "../../peers/link/contract.ts";
import type { StateArchive } from "../../raft/state_machine.ts";
import type { RaftPart } from "../../raft/contract.ts";
import type { LogArchive } from "../log/archive.ts";
import { type BacklogViews, LEASE_TABLE, type LeaseTable } from "../log/backlogs.ts";
import type { ListQuery, LogStore, Query, Slice, TimeBounds, Write, Written } from "../log/store.ts";
import { Watchers } from "../log/watchers.ts";
import { EmbeddedArchive } from "./archive.ts";
import {
  CENSUS,
  EMPTY_LEASE_TABLE,
  LEASE_TABLE_TOPIC,
  leaseTableOf,
  PENDING,
  viewsOf,
} from "./backlog_views.ts";
import { Calls, type Topic } from "../../peers/rpc/log_calls.ts";
import { type Capacity, makesRoom, type NamedChange } from "./codecs.ts";
import { LogCopy } from "./copy.ts";
import { HEAD_BYTES } from "./head.ts";
import {
  CHANGED,
  GONE,
  type Hosted,
  Hosting,
  LIST,
  READ,
  SURVEY,
  UNWATCH,
  WATCH,
  WRITE,
  WRITE_TO_ERASE,
} from "./hosting.ts";
import { isFrozen, movedAway } from "./move.ts";
import { LogLocations } from "./locations.ts";
import { surveyOf } from "./slices.ts";
import { EmbeddedTime } from "./time.ts";
import { WriteQueue } from "./write_queue.ts";

/** How often a call looks for a copy that is in service, and how often the watches do, in ms. */
const RETRY_MS = 20;
const CHECK_MS = 200;
/** How often the watches do on a node whose own copy is in service, in ms. */
const HOST_CHECK_MS = 500;

export interface EmbeddedContext {
  readonly links: Pick<Links, "nodeId" | "greeting" | "register">;
  /** Undefined on a node without Raft. */
  readonly raft: Pick<RaftPart, "attach" | "leaderId"> | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly capacity: Capacity;
  /** How long a call waits for a leader, in ms. */
  readonly timeoutMs: number;
  /** On a node with a Redis: returns the store that chooses between this one and Redis. Peers then use that. */
  readonly activeStore?: (() => Hosted & { readonly usesRedis: boolean }) | undefined;
  /** Returns why a write is refused, whether it comes from this node or from a peer. Default: none is. */
  readonly refusalOf?: ((name: string, write: Write) => FlotillaError | undefined) | undefined;
}

/** The store in Raft. It uses this node's copy while that is in service, and otherwise the copy of a peer: its _host_. */
export class EmbeddedLogStore implements LogStore {
  readonly archive: LogArchive;
  readonly locations: LogLocations;
  readonly #context: EmbeddedContext;
  readonly #calls: Calls;
  readonly #copy: LogCopy | undefined;
  readonly #hosting: Hosting;
  readonly #watchers: Watchers;
  readonly #time: EmbeddedTime;
  /** The writes that go to a host. */
  readonly #writes: WriteQueue;
  #host: Session | undefined;
  /** The host that has refused last. */
  #shunned: Session | undefined;
  /** The copy that has answered a fresh read. Any other one may lack what this store has written or reported. */
  #trusted: LogCopy | Session | undefined;
  /** Set by the first call of `leave()`. */
  #earlierWrites: (() => boolean)[] | undefined;
  #check: Timer | undefined;
  #state: "new" | "running" | "leaving" | "stopped" = "new";

  /** Must run before Raft and the links start. */
  constructor(context: EmbeddedContext) {
    const { links, raft, clock, timeoutMs } = this.#context = context;
    const calls = this.#calls = new Calls(links, clock);
    const watchers = this.#watchers = new Watchers((name, isWatched) => this.#toggled(name, isWatched));
    const attach = raft?.attach?.bind(raft);
    this.#copy = attach &&
      new LogCopy({ ...context, attach, calls, changed: (name) => watchers.changed(name) });
    this.#trusted = this.#copy;
    const time = this.#time = new EmbeddedTime({
      nodeId: links.nodeId,
      clock,
      calls,
      keeper: () => this.#timeKeeper,
      hosts: () => this.#hosts,
      isWhole: () => this.#isWhole,
    });
    const copy = this.#copy, hosted = copy && hostedOf(copy, watchers, time, context);
    this.locations = new LogLocations(
      links,
      calls,
      context.activeStore !== undefined,
      () => copy && (isFrozen(copy.table) ? "moved" : "embedded"),
    );
    this.#hosting = new Hosting(
      calls,
      () => this.#isHosting && this.#canHost ? context.activeStore?.() ?? hosted : undefined,
    );
    this.#writes = new WriteQueue(clock, timeoutMs, (changes) => this.#submit(changes));
    const survey: LogArchive["survey"] = (query) =>
      this.#use(
        SURVEY,
        (copy) => copy.current((table) => surveyOf(table, query)),
        (host) => this.#call(host, SURVEY, query),
      );
    const view = <Query, Result>(
      topic: Topic<Query, Result>,
      query: Query,
      here: (views: BacklogViews) => Promise<Result>,
    ): Promise<Result> =>
      this.#use(
        topic,
        (copy) => here(viewsOf(copy)),
        (host) => this.#call(host, topic, query),
      );
    const backlogs: BacklogViews = {
      leaseTable: (isFresh) =>
        isFresh ? view(LEASE_TABLE_TOPIC, true, (views) => views.leaseTable(true)) : this.#glance(),
      pending: (query) => view(PENDING, query, (views) => views.pending(query)),
      census: (query) => view(CENSUS, query, (views) => views.census(query)),
    };
    this.archive = new EmbeddedArchive({
      ...context,
      nodeId: links.nodeId,
      calls,
      copy,
      survey,
      backlogs,
      hosts: () => this.#hosts,
    });
    links.greeting.capabilities.add(UPKEEP).add(TRIM).add(STORE_TIME).add(MAKES_ROOM);
    calls.handle(CHANGED, (name) => watchers.changed(name));
    calls.handle(GONE, (_, from) => this.#shun(from));
  }

  /** See `NodeLogs.fill`. */
  get fill(): { readonly bytes: number; readonly bytesMax: number } | undefined {
    return this.#copy && { bytes: this.#copy.bytes, bytesMax: this.#context.capacity.bytesMax };
  }

  /** Undefined on a node that does not have the shared state. */
  get state(): StateArchive | undefined {
    return this.#copy?.host.state;
  }

  /** Whether this node's copy has any logs. */
  get hasLogs(): boolean {
    const table = this.#copy?.table;
    return table !== undefined && table.headBytes > (table.move === undefined ? 0 : HEAD_BYTES);
  }

  /** Undefined on a node without Raft. */
  get copy(): LogCopy | undefined {
    return this.#copy;
  }

  start(): Promise<void> {
    this.#state = "running";
    return Promise.resolve();
  }

  /** Sends the peers to other hosts. Returns whether this node can stop without losing an earlier write or the last copy. */
  leave(): boolean {
    if (this.#state === "running" && this.#copy?.host.isNeeded() === true) return false;
    if (this.#state === "running") this.#state = "leaving";
    if (!this.#isHosting) this.#hosting.dismissAll();
    this.#earlierWrites ??= [
      this.#writes.mark(),
      this.#copy?.writes.mark() ?? (() => true),
      this.#hosting.mark(),
    ];
    return this.#earlierWrites.every((areDone) => areDone()) && this.#copy?.host.isNeeded() !== true;
  }

  stop(): Promise<void> {
    this.#state = "stopped";
    this.#check?.cancel();
    this.#time.stop();
    for (const writes of [this.#writes, this.#copy?.writes]) {
      writes?.stop(notRunning("write to a log", false));
    }
    this.#calls.stop();
    this.#watchers.changed(undefined);
    return Promise.resolve();
  }

  write(name: string, change: Write): Promise<Written> {
    const refusal = this.#context.refusalOf?.(name, change);
    if (refusal !== undefined) return Promise.reject(refusal);
    const direct = this.#writes.isIdle ? this.#ownCopy?.writes : undefined;
    return (direct ?? this.#writes).add({ name, change });
  }

  read(name: string, query: Query): Promise<Slice> {
    const readFrom = async (
      source: LogCopy | Session,
      read: (query: Query) => Promise<Slice>,
    ): Promise<Slice> => {
      if (source === this.#trusted) return await read(query);
      const slice = await read({ ...query, isFresh: true });
      this.#trusted = source;
      return slice;
    };
    return this.#use(
      READ,
      (copy) => readFrom(copy, (query) => copy.read(name, query)),
      (host) => readFrom(host, (query) => this.#call(host, READ, { name, query })),
    );
  }

  peek(name: string, query: Query): Slice | undefined {
    const copy = this.#ownCopy, isRunning = this.#state === "running";
    try {
      return isRunning && copy === this.#trusted ? copy?.peek(name, query) : undefined;
    } catch {
      // `read()` meets the same error, and knows what to do about it.
      return undefined;
    }
  }

  timeOf(): TimeBounds | undefined {
    return this.#time.now();
  }

  list(query: ListQuery): Promise<string[]> {
    return this.#use(
      LIST,
      (copy) => copy.list(query),
      async (host) => [...await this.#call(host, LIST, query)],
    );
  }

  watch(name: string, changed: () => void): Unsubscribe {
    return this.#watchers.add(name, changed);
  }

  /** Returns the lease table without waiting for a copy. The watchers are told when one appears. */
  async #glance(): Promise<LeaseTable> {
    const table = this.#copy?.table, host = this.#chooseHost();
    if (host !== undefined) return await this.#call(host, LEASE_TABLE_TOPIC, false);
    return table?.get(LEASE_TABLE) === undefined ? EMPTY_LEASE_TABLE : leaseTableOf(table);
  }

  #submit(changes: readonly NamedChange[]): Promise<readonly (Written | FlotillaError)[]> {
    return this.#use(
      WRITE,
      (copy) =>
        Promise.all(changes.map((change) => copy.writes.add(change).catch((error: FlotillaError) => error))),
      async (host) => {
        // Writes that wait in the own copy were made earlier.
        while (this.#copy?.writes.isIdle === false && this.#state !== "stopped") {
          await sleep(this.#context.clock, RETRY_MS);
        }
        const topic = changes.some(makesRoom) ? WRITE_TO_ERASE : WRITE;
        return await this.#call(host, topic, changes).catch((cause: unknown) => {
          if (!hasCode(cause, "node-lost") && !hasCode(cause, "not-running")) throw cause;
          throw new FlotillaError("timeout", `${reasonOf(cause)}; the write may have taken effect`, {
            cause,
          });
        });
      },
    );
  }

  /** A node that leaves sends its peers away only if they have another copy to use. */
  get #isHosting(): boolean {
    return this.#state === "running" || (this.#state === "leaving" && this.#hosts.length === 0);
  }

  get #timeKeeper(): LogCopy | Session | undefined {
    const { links, raft } = this.#context;
    if (this.#ownCopy === undefined) return this.#chooseHost();
    if (raft?.leaderId === links.nodeId) return this.#ownCopy;
    return this.#hosts.find(({ nodeId }) => nodeId === raft?.leaderId);
  }

  get #isWhole(): boolean {
    const reached = [this.#context.links, ...this.#hosts].map(({ nodeId }) => nodeId);
    return this.#copy?.host.members().every((nodeId) => reached.includes(nodeId)) === true;
  }

  get #canHost(): boolean {
    return this.#ownCopy !== undefined || this.#context.activeStore?.().usesRedis === true;
  }

  get #hosts(): Session[] {
    return this.locations.peers.filter((peer) => this.locations.isHost(peer));
  }

  /** Whether the logs are in a Redis that this node can reach only through its peers. */
  get lacksRedis(): boolean {
    return this.#context.activeStore === undefined && isFrozen(this.#copy?.table);
  }

  get #ownCopy(): LogCopy | undefined {
    if (this.lacksRedis) return undefined;
    return this.#copy?.isInService === true ? this.#copy : undefined;
  }

  /** Uses the own copy or a host. Tries again while the one that was tried is out of service or is lost. */
  async #use<Result>(
    { action }: Pick<Topic<never, never>, "action">,
    here: (copy: LogCopy) => Promise<Result>,
    there: (host: Session) => Promise<Result>,
  ): Promise<Result> {
    const { clock, timeoutMs } = this.#context, deadline = clock.now() + timeoutMs;
    for (let failure: unknown;;) {
      if (this.#state === "new" || this.#state === "stopped") throw notRunning(action, this.#state === "new");
      const copy = this.#ownCopy, host = this.#chooseHost();
      try {
        if (copy !== undefined) return await here(copy);
        if (host !== undefined) return await there(host);
      } catch (thrown) {
        const isHostGone = host !== undefined &&
          (hasCode(thrown, "node-lost") || hasCode(thrown, "not-running"));
        if (!hasCode(thrown, "unavailable") && !isHostGone) throw thrown;
        // No other copy would answer during a restore.
        if (hasReason(thrown, "restoring")) throw thrown;
        if (hasReason(thrown, "moved") && this.#context.activeStore !== undefined) throw thrown;
        failure = host !== undefined && this.locations.hasRedis(host) && hasCode(thrown, "unavailable")
          ? thrown
          : undefined;
        if (host !== undefined) this.#shun(host);
      }
      if (clock.now() >= deadline) throw failure ?? this.#noCopy(action);
      await sleep(clock, RETRY_MS);
    }
  }

  /** The host needs up to two of its own timeouts: one for the batch before, and one for this call. */
  #call<Argument, Result>(
    host: Session,
    topic: Topic<Argument, Result>,
    argument: Argument,
  ): Promise<Result> {
    return this.#calls.call(host, topic, argument, 2.5 * this.#context.timeoutMs);
  }

  #noCopy(action: string): FlotillaError {
    if (this.lacksRedis) return movedAway(action);
    const why = this.#copy === undefined
      ? "no connected node keeps the logs. That takes a node with the option raft, or a Redis in logs.store"
      : this.#copy.host.obstacle() ?? "this node's copy of the logs is out of service";
    return new FlotillaError("no-leader", `cannot ${action}: ${why}`);
  }

  /** Returns the host to use, or undefined if there is none or none is needed. Moves the watches if it has changed. */
  #chooseHost(): Session | undefined {
    const before = this.#host, isNeeded = this.#ownCopy === undefined;
    if (isNeeded ? before !== undefined && this.locations.isHost(before) : before === undefined) {
      return before;
    }
    const all = isNeeded ? this.#hosts : [], others = all.filter((host) => host !== this.#shunned);
    const hosts = others.length > 0 ? others : all;
    const host = this.#host = hosts[hosts.length > 1 ? randomBelow(this.#context.random, hosts.length) : 0];
    if (host === before) return host;
    for (const name of this.#watchers.names) {
      if (before !== undefined) this.#calls.tell(before, UNWATCH, name);
      if (host !== undefined) this.#calls.tell(host, WATCH, name);
    }
    this.#watchers.changed(undefined);
    return host;
  }

  #shun(host: Session): void {
    if (this.#host !== host) return;
    this.#shunned = host;
    this.#host = undefined;
  }

  #toggled(name: string, isWatched: boolean): void {
    if (this.#host !== undefined) this.#calls.tell(this.#host, isWatched ? WATCH : UNWATCH, name);
    if (this.#state !== "stopped" && this.#check === undefined) this.#checkLater();
  }

  #checkLater(): void {
    const { clock } = this.#context;
    const delayMs = this.#ownCopy === undefined ? CHECK_MS : untilStep(clock.now(), HOST_CHECK_MS);
    this.#check = clock.timer(delayMs, () => {
      this.#checkLater();
      if (!this.#canHost) this.#hosting.dismissAll();
      this.#chooseHost();
    });
  }
}

function hostedOf(
  copy: LogCopy,
  watchers: Watchers,
  time: EmbeddedTime,
  { refusalOf }: EmbeddedContext,
): Hosted {
  return {
    write(name, change) {
      const refusal = refusalOf?.(name, change);
      return refusal === undefined ? copy.writes.add({ name, change }) : Promise.reject(refusal);
    },
    read: (name, query) => copy.read(name, query),
    timeOf: () => time.now(),
    list: (query) => copy.list(query),
    watch: (name, changed) => watchers.add(name, changed),
    archive: { survey: (query) => copy.current((table) => surveyOf(table, query)), backlogs: viewsOf(copy) },
  };
}
