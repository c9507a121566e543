/** Runs actors in a unit test: the real host on one node in memory, without a port. */
import type { ActorKind } from "./addons/actors/actor.ts";
import type { Attachment } from "./addons/actors/attachments.ts";
import { ACTOR_IDLE_MS_DEFAULT, HOST_MS, keyOf, lost, settlesWithin } from "./addons/actors/context.ts";
import type { ActorFinder } from "./addons/actors/handle_contract.ts";
import type { Instance } from "./addons/actors/instance.ts";
import { Kind } from "./addons/actors/kind.ts";
import { ONLY_EXISTING } from "./addons/actors/locator.ts";
import { ActorNode } from "./addons/actors/node.ts";
import { ownData } from "./addons/actors/peers.ts";
import type { CallOf, EventsOf, InstanceOf, UnderOwnKinds, ViewOf } from "./addons/actors/typing.ts";
import { HORIZON_MS, PREFIX as WAKE_UPS, timeOf } from "./addons/actors/wake_ups.ts";
import type { AnyEvent, Events, Part } from "./addons/events/contract.ts";
import { isViewMessage, ViewReader } from "./addons/events/views.ts";
import { decode, decodeError, encode } from "./addons/events/wire.ts";
import { createNode, type ServableCluster } from "./create.ts";
import type { Bytes } from "./lib/bytes.ts";
import { sleep, systemClock } from "./lib/clock.ts";
import { FlotillaError, hasCode, shown } from "./lib/errors.ts";
import { TIMER_MS_MAX } from "./lib/limits.ts";
import { USER_BYTES_PER_HOUR_DEFAULT } from "./lib/load/growth.ts";
import { CLOSE } from "./lib/net/close_codes.ts";
import { checkOptions, whole } from "./lib/option_rules.ts";
import { systemRandom } from "./lib/random.ts";
import type { ClusterOptions } from "./node/options.ts";
import { MemoryHub } from "../transports/memory.ts";

/** How long `advance()` waits for the asynchronous part of an `onAlarm`, in real ms. It may be a job that never ends. */
const HANDLER_WAIT_MS = 1_000;
const WAKE_UPS_PAGE = 100;
/** Each start reads the whole journal, and a year can have thousands of starts. So journals stay shorter than on a node. */
const JOURNAL_SLACK_BYTES = 2_048;

export interface TestActorsOptions extends Pick<ClusterOptions, "channels" | "users" | "logger"> {
  /** The time at which the fake clock starts, in milliseconds since the Unix epoch. Default: now. */
  readonly now?: number | undefined;
  /** The option `idleMs` of `actors()`, in milliseconds of the fake clock. Default 30,000. */
  readonly idleMs?: number | undefined;
}

/** Who a client of `testActors()` is, as `authenticate` and `authorize` would say. */
export interface TestIdentity {
  readonly userId?: string | undefined;
  readonly info?: unknown;
}

/** A client of one actor. When one of its functions resolves, all clients have what that has caused. */
export interface TestClient<Of> {
  /** The newest view. */
  readonly view: ViewOf<Of>;
  /** All events so far. */
  readonly events: readonly AnyEvent<Extract<EventsOf<Of>, Events>>[];
  /** All messages so far that are neither views nor events. */
  readonly messages: readonly (string | Bytes)[];
  /** Set once the connection has closed. */
  readonly closed: { readonly code: number; readonly reason: string } | undefined;
  readonly call: CallOf<Part<EventsOf<Of>, "calls">, never>;
  send(data: string | Uint8Array): Promise<void>;
  close(): Promise<void>;
}

export interface TestActors<Kinds> extends ActorFinder<Kinds>, AsyncDisposable {
  /** The node, for the logs and channels that the actors use. */
  readonly cluster: ServableCluster;
  /** Resolves once `onConnect` has ended, also if that has closed the client. Rejects if the actor cannot start. */
  connect<Name extends keyof Kinds & string>(
    kind: Name,
    name: string,
    identity?: TestIdentity,
  ): Promise<TestClient<InstanceOf<Kinds[Name]>>>;
  /** The time of the fake clock, which actors read as `this.now()`. */
  now(): number;
  /**
   * Moves the fake clock on, and rings each alarm at its time. As on a node, an idle actor sleeps, and starts again shortly
   * before its alarm. Timers such as `setTimeout()` stay real.
   */
  advance(ms: number): Promise<void>;
  /** Hands the running actors over to new instances, as a deploy does. `kinds` replaces classes, to test a migration. */
  restart(kinds?: { readonly [Name in keyof Kinds]?: ActorKind }): Promise<void>;
  /** Discards all instances without `onStop`, and starts new ones. The clients stay connected. */
  crash(): Promise<void>;
  close(): Promise<void>;
}

/**
 * Starts a node with these kinds of actors, which keeps everything in memory. Close it at the end of the test.
 *
 * @throws FlotillaError `invalid-option`
 */
export async function testActors<Kinds extends Readonly<Record<string, ActorKind>>>(
  kinds: Kinds & NoInfer<UnderOwnKinds<Kinds>>,
  options: TestActorsOptions = {},
): Promise<TestActors<Kinds>> {
  const bench = new Bench(kinds, options);
  await bench.start();
  return bench as unknown as TestActors<Kinds>;
}

interface WakeUp {
  readonly log: string;
  readonly wakeUp: string;
  readonly key: string;
  /** From when on a node starts the actor. */
  readonly time: number;
}

function wakeUpIn(log: string): WakeUp {
  const end = log.indexOf("/", WAKE_UPS.length);
  const wakeUp = log.slice(WAKE_UPS.length, end);
  return { log, wakeUp, key: log.slice(end + 1), time: timeOf(wakeUp) - HORIZON_MS };
}

function isBusy({ isRunning, members, handlers, alarms }: Instance): boolean {
  return !isRunning || members.size > 0 || handlers.count > 0 || alarms.isNear;
}

function putToSleep(instance: Instance): Promise<void> {
  const { journal, state, commits } = instance;
  if (journal.bytes > 2 * state.snapshotBytes + JOURNAL_SLACK_BYTES) commits.snapshot();
  return instance.stop();
}

class Bench {
  readonly cluster: ServableCluster;
  readonly #node: ActorNode;
  /** How many handlers of an instance `advance()` has given up waiting for. */
  readonly #endless = new WeakMap<Instance, number>();
  /** The latest use of each instance: its own `usedAt`, and the time of the fake clock. */
  readonly #uses = new WeakMap<Instance, { readonly usedAt: number; readonly time: number }>();
  readonly #clients = new Set<Client>();
  readonly #idleMs: number;
  #time: number;
  #connects = 0;

  constructor(kinds: Readonly<Record<string, ActorKind>>, { now, idleMs, ...options }: TestActorsOptions) {
    checkOptions<Pick<TestActorsOptions, "idleMs">>({ idleMs }, {
      idleMs: [whole(1, TIMER_MS_MAX), "whole milliseconds above 0"],
    });
    this.#idleMs = idleMs ?? ACTOR_IDLE_MS_DEFAULT;
    const transportType = new MemoryHub({ clock: systemClock, random: systemRandom }).transport("test");
    this.#time = now ?? systemClock.wallTime();
    this.cluster = createNode({ ...options, nodeId: "test", transportType, dev: true });
    // The node itself keeps the real time, so that a year passes without a year of heartbeats.
    const time = { wallTime: () => this.#time, whenKnown: () => undefined };
    const limits = { memoryBytesMax: undefined, userBytesPerHour: USER_BYTES_PER_HOUR_DEFAULT };
    this.#node = new ActorNode(this.cluster, new Map(Object.entries(kinds)), TIMER_MS_MAX, limits, time);
  }

  async start(): Promise<void> {
    await this.cluster.start();
    while (!this.cluster.ready || !this.#node.instances.isOpen) await sleep(systemClock, 1);
  }

  readonly now = (): number => this.#time;
  readonly list: ActorFinder["list"] = (options) => this.#node.finder.list(options);

  readonly get = (kind: string, name: string): unknown => {
    const handle = this.#node.finder.get(kind, name);
    const repair: typeof handle.repair = async (changes) => {
      await handle.repair(changes);
      await this.#wakeForClients();
      await this.#serveWakeUps();
    };
    const calls = Object.entries({ ...handle, repair }) as [
      string,
      (...args: unknown[]) => Promise<unknown>,
    ][];
    const functions = calls.map(([key, call]) => [key, (...args: unknown[]) => this.#settled(call(...args))]);
    return Object.fromEntries(functions);
  };

  readonly connect = async (kind: string, name: string, identity: TestIdentity = {}): Promise<Client> => {
    const key = keyOf(kind, name);
    await this.#wake(key);
    const client = new Client(
      this.cluster,
      this.#node,
      key,
      `client-${++this.#connects}`,
      identity,
      this.#settled,
    );
    this.#clients.add(client);
    await this.#settled(client.admitted());
    return client;
  };

  readonly advance = async (ms: number): Promise<void> => {
    if (!(Number.isFinite(ms) && ms >= 0)) {
      throw new FlotillaError(
        "invalid-option",
        `cannot advance the clock by ${shown(ms)}: pass milliseconds from 0 on`,
      );
    }
    const end = this.#time + ms;
    await this.#settled(this.#wakeForClients());
    for (let next = await this.#step(); next <= end; next = await this.#step()) {
      this.#time = Math.max(this.#time, next);
    }
    await this.#settled(Promise.resolve());
    this.#noteUses();
    this.#time = end;
    this.#noteUses();
  };

  readonly restart = (kinds: Readonly<Record<string, ActorKind>> = {}): Promise<void> =>
    this.#replaceInstances(() => {
      for (const [name, kind] of Object.entries(kinds)) this.#node.kinds.set(name, new Kind(name, kind));
      return this.#node.instances.stop(false);
    });

  readonly crash = (): Promise<void> =>
    this.#replaceInstances(() => {
      for (const instance of this.#instances) instance.end(lost(instance.key, "its host has crashed"));
    });

  readonly close = async (): Promise<void> => {
    for (const instance of this.#instances) instance.end(lost(instance.key, "the test has ended"));
    await this.cluster.shutdown({ force: true });
  };

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #instances(): Instance[] {
    return [...this.#node.instances.all.values()];
  }

  #hasWork(instance: Instance): boolean {
    return instance.alarms.nextDue <= this.#time || instance.handlers.count > 0;
  }

  async #ring(): Promise<void> {
    await Promise.all(this.#instances.map(async (instance) => {
      const { alarms, handlers } = instance;
      const endless = Math.min(this.#endless.get(instance) ?? 0, handlers.count);
      alarms.ringDue();
      await settlesWithin(systemClock, HANDLER_WAIT_MS, handlers.below(endless));
      this.#endless.set(instance, handlers.count);
    }));
  }

  /** Does what a node would do at this time of the fake clock. Resolves with the time of the next such step. */
  async #step(): Promise<number> {
    this.#noteUses();
    await this.#serveWakeUps();
    if (this.#instances.some((instance) => this.#hasWork(instance))) {
      await this.#settled(this.#ring());
      // A wake-up counts as a use. So those that have done their work go now, and not when their actors sleep.
      await this.#serveWakeUps();
    }
    this.#noteUses();
    const idle = this.#instances.filter((instance) => this.#sleepTimeOf(instance) <= this.#time);
    await Promise.all(idle.map(putToSleep));
    const wakeTimes = (await this.#wakeUps()).map(({ time }) => time).filter((time) => time > this.#time);
    this.#noteUses();
    return this.#instances.reduce(
      (next, instance) => Math.min(next, instance.alarms.nextDue, this.#sleepTimeOf(instance)),
      wakeTimes[0] ?? Infinity,
    );
  }

  /** An instance notes its uses in real time. The fake clock has stood still since the previous look. */
  #noteUses(): void {
    for (const instance of this.#instances) {
      const { usedAt } = instance;
      if (isBusy(instance) || this.#uses.get(instance)?.usedAt !== usedAt) {
        this.#uses.set(instance, { usedAt, time: this.#time });
      }
    }
  }

  #sleepTimeOf(instance: Instance): number {
    return isBusy(instance) ? Infinity : (this.#uses.get(instance)?.time ?? this.#time) + this.#idleMs;
  }

  /** An actor whose `onStart` fails stays asleep, and keeps its wake-up for the next step. */
  async #serveWakeUps(): Promise<void> {
    const due = (await this.#wakeUps()).filter(({ key, time }) =>
      time <= this.#time && this.#node.instances.all.get(key)?.alarms.isNear !== true
    );
    await Promise.allSettled(due.map(async ({ log, key, wakeUp }) => {
      const isOver = await this.#node.call("wake", { key, wakeUp }, HOST_MS, undefined, ONLY_EXISTING)
        .catch((thrown: unknown) => hasCode(thrown, "closed"));
      if (isOver) await this.cluster.node.logs.store.write(log, { kind: "delete" });
    }));
  }

  /** Resolves with the filed wake-ups in their order, up to the first that is not due, or further. */
  async #wakeUps(): Promise<WakeUp[]> {
    const found: WakeUp[] = [];
    for (;;) {
      const after = found.at(-1)?.log ?? "";
      const page = await this.cluster.node.logs.store.list({ prefix: WAKE_UPS, after, limit: WAKE_UPS_PAGE });
      found.push(...page.map(wakeUpIn));
      if (page.length < WAKE_UPS_PAGE || (found.at(-1) as WakeUp).time > this.#time) return found;
    }
  }

  /** Clients start their actor again by themselves, as after a repair. This waits for that. */
  async #wakeForClients(): Promise<void> {
    for (const client of this.#clients) if (client.closed !== undefined) this.#clients.delete(client);
    const keys = new Set(Array.from(this.#clients, ({ key }) => key));
    await Promise.allSettled(
      [...keys].filter((key) => !this.#node.instances.all.get(key)?.isRunning).map((key) => this.#wake(key)),
    );
  }

  async #replaceInstances(end: () => Promise<void> | void): Promise<void> {
    const keys = this.#instances.map(({ key }) => key);
    await end();
    await this.#settled(Promise.all(keys.map((key) => this.#wake(key))));
  }

  #wake(key: string): Promise<unknown> {
    return this.#node.call("wake", { key, wakeUp: "" }, HOST_MS);
  }

  /** Settles like `work`, once the writes that it has caused are kept, and the clients have their messages. */
  readonly #settled = <Result>(work: Promise<Result>): Promise<Result> =>
    work.finally(async () => {
      do {
        await Promise.allSettled(this.#instances.map(({ commits }) => commits.sync()));
        await Promise.all(this.#instances.map(({ members }) => members.delivered()));
        await sleep(systemClock, 1);
      } while (this.#instances.some(({ commits }) => !commits.isIdle));
    });
}

class Client {
  readonly key: string;
  readonly events: unknown[] = [];
  readonly messages: (string | Bytes)[] = [];
  closed: { readonly code: number; readonly reason: string } | undefined;
  readonly #cluster: ServableCluster;
  readonly #attachment: Attachment;
  readonly #reader = new ViewReader();
  readonly #settled: <Result>(work: Promise<Result>) => Promise<Result>;

  constructor(
    cluster: ServableCluster,
    node: ActorNode,
    key: string,
    connectionId: string,
    { userId, info }: TestIdentity,
    settled: <Result>(work: Promise<Result>) => Promise<Result>,
  ) {
    this.key = key;
    this.#cluster = cluster;
    this.#settled = settled;
    const sink = {
      bufferedBytes: 0,
      onDrain: undefined,
      send: (data: string | Bytes) => this.#take(data),
      close: (code: number, reason: string) => this.#end(code, reason),
      terminate: () => this.#end(CLOSE.internal, ""),
    };
    cluster.registerConnection(connectionId, {}, sink);
    this.#attachment = node.attachments.open({
      key,
      connectionId,
      userId: userId ?? null,
      info: JSON.stringify(info),
      url: `http://localhost/parties/${encodeURI(key)}`,
      headers: [],
      hasMoved: false,
      sink,
    });
  }

  get view(): unknown {
    return this.#reader.view;
  }

  async admitted(): Promise<void> {
    while (this.#attachment.host === undefined && this.closed === undefined) await sleep(systemClock, 1);
  }

  readonly call = async (call: string, data?: unknown): Promise<unknown> => {
    const reply = await this.#settled(this.#open.call(encode({ call, data })));
    const refusal = decodeError(reply);
    if (refusal !== undefined) throw refusal;
    return decode(reply)["data"];
  };

  readonly send = async (data: string | Uint8Array): Promise<void> => {
    await this.#settled(this.#open.send(ownData(data)));
  };

  readonly close = async (): Promise<void> => {
    this.#end(CLOSE.normal, "");
    await this.#settled(sleep(systemClock, 1));
  };

  get #open(): Attachment {
    if (this.closed === undefined) return this.#attachment;
    throw new FlotillaError("closed", `cannot send: the client has closed with ${this.closed.code}`);
  }

  #take(message: string | Bytes): boolean {
    const { event, data } = decode(message);
    if (isViewMessage(message)) this.#reader.read(message);
    else if (typeof event === "string") this.events.push({ event, data });
    else this.messages.push(message);
    return true;
  }

  #end(code: number, reason: string): void {
    if (this.closed !== undefined) return;
    this.closed = { code, reason };
    // The attachment may be the caller.
    queueMicrotask(() => {
      this.#cluster.unregisterConnection(this.#attachment.arrival.connectionId);
      this.#attachment.closed([code, reason]);
    });
  }
}
