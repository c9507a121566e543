/** A node's part in all consumers: see README.md. */
import { sleep } from "../../lib/clock.ts";
import { FlotillaError, notRunning, shown } from "../../lib/errors.ts";
import type { Warning } from "../../lib/warning.ts";
import { LEASE_TABLE, type NoteChange, QUIETLY } from "../log/backlogs.ts";
import { type Addressing, encodeEntry } from "../log/entry.ts";
import { type Filter, filterOf, KINDS, type Terms } from "../log/events.ts";
import { patiently } from "../log/patience.ts";
import { INTERNAL_CHANNEL, type Place, type Places, PresenceRecords } from "./presence_records.ts";
import { randomId } from "../leases/context.ts";
import { allOf, tellGap } from "./context.ts";
import type { ConsumeOptions, Consumer, ConsumerHandler, ConsumerInfo } from "./contract.ts";
import { COMMAND, CONSUMER, COORDINATOR, FAILURE, LEASE, Notes, PASSED } from "../leases/notes.ts";
import { checkConsumerName, HANDLER_MS_DEFAULT, termsOf } from "./options.ts";
import { giveCommand } from "./commands.ts";
import { OwnConsumer, type OwnContext } from "./own_consumer.ts";
import { Redaction } from "./redaction.ts";
import { reinstateLost } from "./reinstate.ts";
import { Reports } from "./reports.ts";
import type { Roster } from "../leases/roster.ts";
import type { Runner } from "./runner.ts";
import type { Leases } from "../leases/leases.ts";
import { infosOf, sizesOf, warningOf } from "./sizes.ts";
import { Coordinator, type CoordinatorContext } from "./coordinator.ts";

export const CONSUMERS_MAX = 64;
/** How long a shutdown waits for the handlers, and then for the store, in ms. */
export const HANDOVER_MS = { handlers: 5_000, store: 2_000 } as const;
const HURRY_MS = 500;
const HURRY_POLL_MS = 5;

/** What the channels of a node tell its consumers. A method is set only while a consumer may want it. */
export interface Listeners {
  entered: ((place: Place) => void) | undefined;
  left: ((place: Place, isFinal: boolean) => void) | undefined;
  /** For a message that no history keeps. */
  published:
    | ((channel: string, payload: Uint8Array, isText: boolean, userId: string | null) => void)
    | undefined;
}

export interface ConsumersContext extends OwnContext, CoordinatorContext {
  /** The consumers start and stop them, because their events decide when the node may leave. */
  readonly leases: Leases;
  readonly isGuest: boolean;
  readonly appendBytesMax: number;
  readonly places: Places;
  readonly listeners: Listeners;
  /** Throws `invalid-option` if only memory would keep the waiting events. */
  demandStore(action: string): void;
}

export class Consumers {
  readonly redaction: Redaction;
  readonly #context: ConsumersContext;
  readonly #roster: Roster;
  readonly #presence: PresenceRecords;
  readonly #reports: Reports;
  /** By name. */
  readonly #own = new Map<string, OwnConsumer>();
  readonly #internalPlaces = new Set<Place>();
  #coordinator: Coordinator | undefined;
  #recordsVersion = "";
  #reviewed = new Notes();
  #state: "new" | "running" | "stopped" = "new";
  #leftAt = Infinity;

  constructor(context: ConsumersContext) {
    this.#context = context;
    this.redaction = new Redaction(context);
    this.#reports = new Reports(context, () => this.#roster.bell.ring());
    this.#roster = context.leases.roster;
    context.leases.participant = {
      needsHeartbeat: () => this.#roster.notes.consumers.size > 0 && (!context.isGuest || this.#own.size > 0),
      details: () => ({
        holders: this.#presence.holders,
        runs: this.#current.map(({ name, runner }) => [name, runner.ownFailure]),
      }),
      hasLeft: () => this.#hasLeft,
      isDone: () => this.#isDone,
      leases:
        () => [COORDINATOR, ...this.#current.filter(({ wantsLease }) => wantsLease).map(({ name }) => name)],
      changes: () => [...this.#current.flatMap(({ changes }) => changes), ...this.#exposures],
      changed: () => this.#review(),
      removed: () => this.#renewRecords(true),
    };
    this.#presence = new PresenceRecords(context, this.#roster, {
      ...context.places,
      all: () => [context.places.all(), this.#internalPlaces].values().flatMap((places) => places),
    });
  }

  /** Must be called when the store has started. */
  start(): void {
    if (this.#state !== "new") return;
    this.#state = "running";
    this.#context.listeners.published = this.#published;
    for (const own of this.#own.values()) void own.register();
    this.#context.leases.start();
    this.#context.joined().then(this.#roster.bell.ring, () => {});
  }

  /** See `Cluster.consume`. */
  consume(name: string, options: ConsumeOptions, handler: ConsumerHandler): Consumer {
    checkConsumerName(name);
    const terms = termsOf(name, options), action = `use the consumer ${shown(name)}`;
    const refuse = (code: "invalid-option" | "conflict", why: string): never => {
      throw new FlotillaError(code, `cannot ${action}: ${why}`);
    };
    if (typeof handler !== "function") {
      refuse("invalid-option", `its handler must be a function, not ${shown(handler)}`);
    }
    if (this.#state === "stopped" || this.#leftAt < Infinity) throw notRunning(action, false);
    if (this.#own.has(name)) {
      refuse("conflict", "this node has one of this name; give each handler its own name");
    }
    if (this.#own.size >= CONSUMERS_MAX) {
      refuse("invalid-option", `a node can have ${CONSUMERS_MAX}; use patterns in channels`);
    }
    this.#context.demandStore(action);
    const { timeoutMs = HANDLER_MS_DEFAULT, skipAfterMs = Infinity } = options;
    const own = new OwnConsumer(this.#context, this.#roster, {
      name,
      terms,
      timeoutMs,
      skipAfterMs,
      handler,
    });
    this.#own.set(name, own);
    if (this.#state === "running") void own.register();
    this.#reviewReports();
    return { name, ready: own.ready, stop: () => this.#stopOwn(own) };
  }

  /** Records the presence of a name in `INTERNAL_CHANNEL` until the result is called, once. */
  recordPresence(name: string): () => void {
    const place: Place = { channel: INTERNAL_CHANNEL, userId: name }, { listeners } = this.#context;
    this.#internalPlaces.add(place);
    listeners.entered?.(place);
    return () => {
      this.#internalPlaces.delete(place);
      listeners.left?.(place, true);
    };
  }

  /** See `Cluster.consumers`. */
  async list(): Promise<ConsumerInfo[]> {
    const { views, time } = this.#context, notes = await this.#look();
    const shards = notes.consumers.size === 0 ? [] : allOf(notes.shards);
    const counts = await Promise.all(shards.map((shard) => views.census({ shard, withHolders: false })));
    return infosOf(notes, sizesOf(notes, counts, time.wallTime()));
  }

  /** See `Cluster.removeConsumer`. */
  async remove(consumer: string): Promise<boolean> {
    checkConsumerName(consumer);
    const { store } = this.#context, notes = await this.#look();
    if (!notes.consumers.has(consumer)) return false;
    await store.write(QUIETLY, { kind: "enrol", consumer, terms: "" });
    await store.write(LEASE_TABLE, {
      kind: "post",
      notes: [CONSUMER, LEASE, FAILURE, COMMAND, PASSED].map((key) => notes.change(key + consumer, "")),
    });
    return true;
  }

  /** See `Cluster.skipEvent`. */
  async skip(consumer: string, id: string): Promise<void> {
    checkConsumerName(consumer);
    if (typeof id !== "string") {
      const rule = "pass the id of the failingEvent that consumers() names";
      throw new FlotillaError("invalid-option", `cannot skip the event ${shown(id)}: ${rule}`);
    }
    await this.#context.joined();
    await giveCommand(this.#context, consumer, id);
  }

  /** See `Cluster.retryConsumer`. */
  async retry(consumer: string): Promise<void> {
    checkConsumerName(consumer);
    await this.#context.joined();
    await giveCommand(this.#context, consumer);
  }

  /** Gives all consumers a gap. */
  async tellGap(): Promise<void> {
    const id = randomId(this.#context);
    await patiently(this.#context.clock, () => tellGap(this.#context, id));
  }

  /** Like `list()`, but a few seconds old. */
  get known(): ConsumerInfo[] {
    const { notes } = this.#roster;
    return notes.consumers.size === 0 ? [] : infosOf(notes, notes.sizes);
  }

  /** What this node's handlers have done, by consumer. */
  get counts(): [string, Runner["counts"]][] {
    return Array.from(this.#own, ([name, { runner }]) => [name, runner.counts]);
  }

  get warnings(): Warning[] {
    const troubles = this.known.map((info) => warningOf(info, this.#roster.notes));
    return [...troubles, ...Array.from(this.#own.values(), ({ warning }) => warning)]
      .filter((warning) => warning !== undefined);
  }

  /** Called repeatedly at the end of a shutdown. Returns whether another node can take over without repeating anything. */
  leave(): boolean {
    const now = this.#context.clock.now();
    if (this.#leftAt === Infinity) {
      this.#leftAt = now;
      for (const own of this.#own.values()) void this.#stopOwn(own);
      this.#roster.bell.ring();
    }
    if (now >= this.#leftAt + HANDOVER_MS.handlers) {
      for (const { runner } of this.#own.values()) runner.interrupt();
    }
    const limitMs = HANDOVER_MS.store + (this.#own.size > 0 ? HANDOVER_MS.handlers : 0);
    if (this.#isDone && this.#roster.isPosting) this.#roster.bell.ring();
    return (this.#isDone && !this.#roster.isPosting) || now >= this.#leftAt + limitMs;
  }

  /**
   * Takes this node's heartbeat back after the deadline of a shutdown, if that is quick. A heartbeat that stays would
   * cause a gap.
   */
  async hurry(): Promise<void> {
    if (this.#roster.notes.exposed.length === 0) return;
    const { clock } = this.#context;
    const deadline = clock.now() + HURRY_MS;
    for (const { runner } of this.#own.values()) runner.interrupt();
    while (!this.leave() && clock.now() < deadline) await sleep(clock, HURRY_POLL_MS);
  }

  stop(): void {
    this.#state = "stopped";
    Object.assign(this.#context.listeners, { entered: undefined, left: undefined, published: undefined });
    for (const part of [this.#presence, this.#reports, this.#context.leases]) part.stop();
    this.#coordinator?.end();
    for (const own of this.#own.values()) {
      void own.stop();
      own.runner.interrupt();
    }
  }

  async #look(): Promise<Notes> {
    await this.#context.joined();
    return new Notes(await this.#context.views.leaseTable(true));
  }

  async #stopOwn(own: OwnConsumer): Promise<void> {
    await own.stop();
    if (this.#own.get(own.name) === own) this.#own.delete(own.name);
    this.#roster.bell.ring();
  }

  get #hasLeft(): boolean {
    return this.#leftAt < Infinity && this.#own.size === 0;
  }

  /** A node that leaves messages behind leaves its heartbeat, too, so that their consumers get a gap. */
  get #isDone(): boolean {
    return this.#hasLeft && this.#reports.isIdle;
  }

  get #exposures(): NoteChange[] {
    const { notes } = this.#roster;
    return [...this.#reports.served].filter((name) =>
      notes.consumers.has(name) && notes.get(PASSED + name) === ""
    )
      .map((name) => notes.change(PASSED + name, "1"));
  }

  get #current(): OwnConsumer[] {
    return [...this.#own.values()].filter(({ isCurrent }) => isCurrent);
  }

  #review(): void {
    const roster = this.#roster, { notes } = roster;
    if (this.#state !== "running") return;
    void reinstateLost(this.#context, this.#reviewed, notes);
    this.#reviewed = notes;
    if (notes.recordsVersion !== this.#recordsVersion) this.#renewRecords(false);
    this.#presence.resume();
    this.#reviewReports();
    for (const own of this.#own.values()) own.review();
    const isCoordinator = roster.holds(COORDINATOR) && notes.consumers.size > 0;
    if (!isCoordinator || this.#coordinator?.shards !== notes.shards) {
      this.#coordinator?.end();
      this.#coordinator = isCoordinator ? new Coordinator(this.#context, roster) : undefined;
    }
    this.#coordinator?.work();
  }

  #renewRecords(wasRemoved: boolean): void {
    const { notes } = this.#roster, { listeners } = this.#context, presence = this.#presence;
    const filters = [...notes.consumers].flatMap(([name, { terms }]) => filtersFor(name, terms, /[jop]/i));
    this.#recordsVersion = notes.recordsVersion;
    if (filters.length === 0 && presence.holders.length === 0) return;
    presence.renew(filters, wasRemoved);
    listeners.entered = filters.length === 0 ? undefined : (place) => presence.entered(place);
    listeners.left = filters.length === 0 ? undefined : (place, isFinal) => presence.left(place, isFinal);
  }

  /** This node's own consumers count at once, because their registration is ahead of any report. */
  #reviewReports(): void {
    if (!this.#roster.isKnown) return;
    const filters = [...this.#roster.notes.consumers, ...this.#own]
      .flatMap(([name, { terms }]) => filtersFor(name, terms, /r/).map((wants) => ({ name, wants })));
    this.#context.listeners.published = filters.length === 0 ? undefined : this.#published;
    this.#reports.want((channel) =>
      filters.filter(({ wants }) => wants(KINDS.passed, channel)).map(({ name }) => name)
    );
  }

  readonly #published: Listeners["published"] = (channel, payload, isText, userId) => {
    const sender: Addressing | undefined = userId === null
      ? undefined
      : { connectionId: "", userId, except: "" };
    this.#reports.add(
      channel,
      () =>
        payload.byteLength > this.#context.appendBytesMax ? undefined : encodeEntry(payload, isText, sender),
    );
  };
}

/** Returns the consumer's filter if it wants any of these kinds. */
function filtersFor(name: string, json: string, kinds: RegExp): Filter[] {
  const terms = JSON.parse(json) as Terms;
  return kinds.test(terms.kinds) ? [filterOf(name, terms)] : [];
}
