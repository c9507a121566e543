import type { ClientMemory } from "../../connection/client_memory.ts";
import type { Outbox } from "../../connection/outbox.ts";
import { ByteBudget } from "../../../lib/byte_budget.ts";
import { concatBytes, getUint48 } from "../../../lib/bytes.ts";
import type { Clock } from "../../../lib/clock.ts";
import { NameMap } from "../../../lib/collections/name_map.ts";
import { FlotillaError, shown } from "../../../lib/errors.ts";
import { Emitter, type Unsubscribe } from "../../../lib/events.ts";
import type { Logger } from "../../../lib/logger.ts";
import type { Random } from "../../../lib/random.ts";
import { checkAppendBytes } from "../../../store/log/refusals.ts";
import { type LogStore, timeOfVersion } from "../../../store/log/store.ts";
import { encodePublicationHead, isValueHead, versionOf } from "../../../protocol/relayed.ts";
import type { Published } from "../../../protocol/values.ts";
import type { Copies } from "../../router/fan_out.ts";
import type { Address } from "../../router/publisher.ts";
import type { Histories } from "../history/histories.ts";
import { LATEST_SETTINGS } from "../history/rules.ts";
import type { MessageListener } from "../message_listeners.ts";
import { Deletions, type DeletionsContext } from "./deletions.ts";
import { Pacer, type PacerContext } from "./pacer.ts";
import { Saver } from "./saver.ts";
import { Slot, type SlotContext, type Watcher } from "./slot.ts";
import { logNameOf } from "../history/rules.ts";
import { StoreTime } from "../../../store/log/store_time.ts";
import { Value } from "./value.ts";

/** The values for subscribers, and the unsaved ones, may each take this share of the memory for outboxes. */
const MEMORY_SHARE = 1 / 8;

export interface LatestContext extends Pick<DeletionsContext, "saveEverywhere"> {
  readonly logs: { readonly store: LogStore; readonly appendBytesMax: number };
  readonly memory: Pick<ClientMemory, "makeRoom" | "bytesMax">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** The channels with the option `latest`: see "Latest values" in ../README.md. */
export class Latest {
  readonly saver: Saver;
  readonly deletions: Deletions;
  readonly #time: StoreTime;
  readonly #context: LatestContext;
  readonly #histories: Histories;
  readonly #forPacers: PacerContext;
  readonly #forSlots: SlotContext;
  readonly #unsavedBudget: ByteBudget;
  /** By audience. */
  readonly #slots = new NameMap<Slot>();
  readonly #pacers = new WeakMap<Outbox, Pacer>();
  readonly #origin: number;
  #lastNumber = 0;

  constructor(context: LatestContext, histories: Histories) {
    const { clock, logger, logs: { store }, memory, random } = this.#context = context;
    const origin = (): number => histories.rules.hasLatest ? getUint48(random.bytes(6), 0) : 0;
    this.#histories = histories;
    this.#origin = origin();
    this.#forPacers = { clock, memory, numbering: { origin: origin(), last: 0 } };
    this.#unsavedBudget = new ByteBudget(memory.bytesMax * MEMORY_SHARE);
    const time = this.#time = new StoreTime(store, clock, logNameOf);
    const deletions = this.deletions = new Deletions({ ...context, store, time });
    this.saver = new Saver({ store, clock, logger, budget: this.#unsavedBudget, time, deletions });
    this.#forSlots = {
      clock,
      budget: new ByteBudget(memory.bytesMax * MEMORY_SHARE),
      saver: this.saver,
      deletions,
    };
  }

  /** Has the store find its time out, so that the first publication need not wait for that. */
  start(): void {
    if (this.#histories.rules.hasLatest) this.#time.now("");
  }

  /** Gives a publication its version, and has `send` pass it to the `Publisher`. Also rejects with `backpressure`. */
  async publish(
    address: Address,
    data: string | Uint8Array,
    send: (address: Address, data: string | Uint8Array) => Promise<Published>,
  ): Promise<Published> {
    const known = this.#time.whenKnown(address.audience);
    if (known !== undefined) {
      // The application may change its array after the call.
      if (data instanceof Uint8Array) data = new Uint8Array(data);
      await known;
    }
    let time = 0;
    const published = await send(this.#versioned(address, (given) => time = given), data);
    await this.#time.pass(address.audience, time);
    return published;
  }

  /** Returns the address with which `Publisher` sends a value. `dated` then gets the time of its version. */
  #versioned(address: Address, dated: (time: number) => void): Address {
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
        info.time = Math.max(this.#time.now(audience), timeOfVersion(seen));
        if (versionOf(head) <= seen) info.time++;
        dated(info.time);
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
        if (value instanceof Value) emitter.emit(audience, value);
      },
    };
    const slot = this.#watch(audience, watcher);
    queueMicrotask(() => watcher.changed(slot));
    return () => this.#unwatch(slot, watcher);
  }

  #watch(audience: string, watcher: Watcher): Slot {
    const slot = this.#slots.get(audience) ??
      new Slot(this.#histories.newFeed(audience, LATEST_SETTINGS), this.#forSlots);
    this.#slots.set(audience, slot);
    slot.watchers.set(watcher, "");
    return slot;
  }

  #unwatch(slot: Slot, watcher: Watcher): void {
    if (!slot.watchers.delete(watcher) || slot.watchers.size > 0) return;
    this.#slots.delete(slot.audience);
    slot.end();
  }
}
