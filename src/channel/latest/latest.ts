import type { ClientMemory } from "../../connection/client_memory.ts";
import type { Outbox } from "../../connection/outbox.ts";
import { ByteBudget } from "../../lib/byte_budget.ts";
import { concatBytes, getUint48 } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { NameMap } from "../../lib/collections/name_map.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { Emitter, type Unsubscribe } from "../../lib/events.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import { Scheduler } from "../../load/scheduler.ts";
import { checkAppendBytes } from "../../log/refusals.ts";
import type { LogStore } from "../../log/store.ts";
import { encodePublicationHead, isValueHead, versionOf } from "../../protocol/relayed.ts";
import type { Published } from "../../protocol/values.ts";
import type { Copies } from "../../router/fan_out.ts";
import type { Address } from "../../router/publisher.ts";
import type { Histories } from "../history/histories.ts";
import { positioned } from "../history/page.ts";
import { LATEST_SETTINGS, logNameOf } from "../history/rules.ts";
import type { MessageListener } from "../message_listeners.ts";
import { Pacer, type PacerContext } from "./pacer.ts";
import { Saver } from "./saver.ts";
import { Slot, type Watcher } from "./slot.ts";
import { partsOf, Value } from "./value.ts";

/** The values for subscribers, and the unsaved ones, may each take this share of the memory for outboxes. */
const MEMORY_SHARE = 1 / 8;
/** How long the first values of a node wait for the store's time, in ms. They have the node's own time then. */
const TIME_WAIT_MS = 1_000;

export interface LatestContext {
  readonly logs: { readonly store: LogStore; readonly appendBytesMax: number };
  readonly memory: Pick<ClientMemory, "makeRoom" | "bytesMax">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** The channels with the option `latest`: see "Latest values" in ../README.md. */
export class Latest {
  readonly saver: Saver;
  readonly #context: LatestContext;
  readonly #histories: Histories;
  readonly #forPacers: PacerContext;
  readonly #slotBudget: ByteBudget;
  readonly #unsavedBudget: ByteBudget;
  /** By audience. */
  readonly #slots = new NameMap<Slot>();
  readonly #pacers = new WeakMap<Outbox, Pacer>();
  readonly #origin: number;
  #lastNumber = 0;
  /** See `whenTimed()`. */
  #timed: Promise<void> | "done" | undefined;

  constructor(context: LatestContext, histories: Histories) {
    const { clock, logger, logs: { store }, memory, random } = this.#context = context;
    const origin = (): number => histories.rules.hasLatest ? getUint48(random.bytes(6), 0) : 0;
    this.#histories = histories;
    this.#origin = origin();
    this.#forPacers = { clock, memory, numbering: { origin: origin(), last: 0 } };
    this.#slotBudget = new ByteBudget(memory.bytesMax * MEMORY_SHARE);
    this.#unsavedBudget = new ByteBudget(memory.bytesMax * MEMORY_SHARE);
    this.saver = new Saver({
      store,
      clock,
      logger,
      budget: this.#unsavedBudget,
      timeOf: (audience) => this.#timeOf(audience),
      async storedVersion(audience) {
        const [stored] = positioned(await histories.page(audience, 1, undefined));
        return stored === undefined ? "" : Value.of(audience, stored).version;
      },
    });
  }

  /** Returns what a value must wait for, if anything. A node learns the store's time only from its first answer. */
  whenTimed(audience: string): Promise<void> | undefined {
    if (this.#timed !== undefined) return this.#timed === "done" ? undefined : this.#timed;
    const { clock, logs: { store } } = this.#context, name = logNameOf(audience);
    if (store.timeOf?.(name) !== undefined) return undefined;
    const timed = new Promise<void>((resolve) => {
      const timer = clock.timer(TIME_WAIT_MS, resolve);
      const end = (): void => (timer.cancel(), resolve());
      store.read(name, { direction: "backward", limit: 0, bytesMax: 0, isFresh: false }).then(end, end);
    });
    void timed.then(() => this.#timed = "done");
    return this.#timed = timed;
  }

  /** Returns the address with which `Publisher` sends a value. Throws `backpressure`. */
  addressOf(address: Address): Address {
    const { audience, channel = "", except = "", sender } = address,
      action = `publish to channel ${shown(channel)}`;
    if (!this.#unsavedBudget.fits(1) && this.saver.versionOf(audience) === "") {
      throw new FlotillaError(
        "backpressure",
        `cannot ${action}: too many values wait for the store; try again later`,
      );
    }
    return {
      ...address,
      headOfValue: (payload, isText) => {
        checkAppendBytes(payload.length, this.#context.logs.appendBytesMax, action);
        const info = { connectionId: sender?.connectionId ?? null, userId: sender?.userId ?? null, time: 0 };
        const head = { origin: this.#origin, number: ++this.#lastNumber, channel, info, isValue: true };
        const saved = this.saver.versionOf(audience), got = this.#slots.get(audience)?.version ?? "";
        const seen = saved > got ? saved : got;
        info.time = Math.max(Math.floor(this.#timeOf(audience)), partsOf(seen)[0] ?? 0);
        if (versionOf(head) <= seen) info.time++;
        const encoded = encodePublicationHead(head, isText);
        this.saver.save(audience, new Value(audience, except, concatBytes(encoded, payload), payload.length));
        return encoded;
      },
    };
  }

  /** Takes a publication that has reached this node. Returns undefined unless it is a value. */
  receive(copies: Copies): Published | undefined {
    const { audience, except, head } = copies.to;
    if (!isValueHead(head) || !this.#histories.rules.isLatest(audience)) return undefined;
    const slot = this.#slots.get(audience);
    slot?.accept(new Value(audience, except, new Uint8Array(copies.relayed()), copies.bytes));
    return { connections: slot?.connections ?? 0, unknown: 0 };
  }

  /** Must be called when a connection of this node has joined an audience. */
  joined(audience: string, connectionId: string, outbox: Outbox): void {
    if (!this.#histories.rules.isLatest(audience)) return;
    // Receipts may still be on their way when a client leaves a channel, so a pacer lasts as long as its connection.
    const pacer = this.#pacers.get(outbox) ?? new Pacer(this.#forPacers, connectionId, outbox);
    const slot = this.#watch(audience, pacer);
    this.#pacers.set(outbox, pacer);
    slot.connections++;
    pacer.add(slot);
  }

  /** Must be called when a connection of this node has left an audience. */
  left(audience: string, outbox: Outbox): void {
    const pacer = this.#pacers.get(outbox), slot = pacer && this.#slots.get(audience);
    if (pacer === undefined || slot === undefined) return;
    slot.connections--;
    pacer.remove(slot);
    this.#unwatch(slot, pacer);
  }

  /** Must be called for each receipt of a client. */
  confirmed(outbox: Outbox): void {
    this.#pacers.get(outbox)?.confirmed();
  }

  /** Calls `listener` with the current value of a channel with `latest`, and then with newer ones. */
  listen(audience: string, listener: MessageListener): Unsubscribe | undefined {
    if (!this.#histories.rules.isLatest(audience)) return undefined;
    const emitter = new Emitter<Record<string, Value>>(this.#context.logger);
    emitter.on(
      audience,
      ({ frame: { data, info } }) => listener(typeof data === "string" ? data : data.slice(), { ...info }),
    );
    const watcher: Watcher = {
      changed(slot) {
        const value = slot.takeFor(watcher);
        if (value !== undefined) emitter.emit(audience, value);
      },
    };
    const slot = this.#watch(audience, watcher);
    queueMicrotask(() => watcher.changed(slot));
    return () => this.#unwatch(slot, watcher);
  }

  #watch(audience: string, watcher: Watcher): Slot {
    const slot = this.#slots.get(audience) ??
      new Slot(
        this.#histories.newFeed(audience, LATEST_SETTINGS),
        Scheduler.of(this.#context.clock),
        this.#slotBudget,
        this.saver,
      );
    this.#slots.set(audience, slot);
    slot.watchers.set(watcher, "");
    return slot;
  }

  #unwatch(slot: Slot, watcher: Watcher): void {
    if (!slot.watchers.delete(watcher) || slot.watchers.size > 0) return;
    this.#slots.delete(slot.audience);
    slot.end();
  }

  #timeOf(audience: string): number {
    const { clock, logs: { store } } = this.#context;
    return store.timeOf?.(logNameOf(audience)) ?? clock.wallTime();
  }
}
