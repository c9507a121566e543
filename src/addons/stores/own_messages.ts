/** What this page has published with `optimistic`, until the server's copy takes its place in the lists. */
import {
  type ClientPublishOptions,
  type FlotillaClient,
  FlotillaError,
  type MessageInfo,
  type Published,
  type Unsubscribe,
} from "../../client/mod.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { systemClock } from "../../lib/clock.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import type { ChannelMessage } from "./contract.ts";

interface Entry {
  message: ChannelMessage;
  /** The data of the copy that was taken for this message. `onPublish` may have changed it. */
  copy?: string | Bytes | undefined;
  /** Where the history has the message, if the reply came before the copy. */
  offset?: string | undefined;
}

const ofClients = new WeakMap<FlotillaClient, Map<string, OwnMessages>>();
/** Of all clients, so that a key stays unique when its message is handed over. */
let count = 0;

/** Lasts as long as its client, so that a message still waits when the user has opened another room. */
export class OwnMessages {
  readonly #client: FlotillaClient;
  readonly #name: string;
  readonly #listeners = new Set<(sent?: ChannelMessage) => void>();
  /** The connections that may have carried the entries. */
  readonly #connectionIds = new Set<string | null>();
  /** The key that a copy inherits. Each list asks for it. */
  readonly #keys = new WeakMap<MessageInfo, string | undefined>();
  #entries: Entry[] = [];

  static of(client: FlotillaClient, name: string): OwnMessages {
    const channels = ofClients.get(client) ?? new Map<string, OwnMessages>();
    const own = channels.get(name) ?? new OwnMessages(client, name);
    ofClients.set(client, channels.set(name, own));
    return own;
  }

  /** Lets the same user's next client retry the messages that have failed, or still wait. */
  static handOver(from: FlotillaClient, to: FlotillaClient): void {
    for (const [name, earlier] of ofClients.get(from) ?? []) {
      const own = OwnMessages.of(to, name);
      for (const { message, copy } of earlier.#entries) {
        if (message.status === "sent" || copy !== undefined) continue;
        const entry = { message };
        own.#entries.push(entry);
        own.#failed(
          entry,
          message.error ??
            new FlotillaError("node-lost", "cannot publish: the client has ended", {
              reason: "client-ended",
            }),
        );
      }
    }
  }

  private constructor(client: FlotillaClient, name: string) {
    this.#client = client;
    this.#name = name;
    for (const event of ["connect", "reconnect"] as const) {
      client.on(
        event,
        ({ connectionId }) => this.#entries.length > 0 && this.#connectionIds.add(connectionId),
      );
    }
    client.channel(name).on("message", (data, info) => void this.keyOf(data, info));
    // The list now has what the history keeps. If a message is not in it, it was deleted or dropped.
    client.channel(name).on("subscribed", () => this.#keep(({ offset }) => offset === undefined));
  }

  /** `changed` gets a message that was sent, if no copy of it will come. */
  watch(changed: (sent?: ChannelMessage) => void): Unsubscribe {
    this.#listeners.add(changed);
    return () => void this.#listeners.delete(changed);
  }

  /** Returns the messages that belong behind a list which ends at the offset `last`. */
  after(last = ""): ChannelMessage[] {
    return this.#entries.filter(({ copy, offset }) =>
      copy === undefined && !(offset !== undefined && offset <= last)
    )
      .map(({ message }) => message);
  }

  publish(given: string | Uint8Array, options?: ClientPublishOptions): Promise<Published> {
    const client = this.#client, data = given instanceof Uint8Array ? new Uint8Array(given) : given;
    const { connectionId, userId } = client, key = `own ${count++}`;
    const entry: Entry = {
      message: { key, data, connectionId, userId, time: systemClock.wallTime(), status: "pending" },
    };
    if (this.#entries.length === 0) this.#connectionIds.clear();
    this.#connectionIds.add(connectionId);
    this.#entries.push(entry);
    this.#keep();
    const published = client.channel(this.#name).publish(data, { timeoutMs: TIMER_MS_MAX, ...options });
    published.then(({ offset }) => {
      // Without an offset, there is no history or the message was a repetition. Either way its copy is not still to come.
      Object.assign(entry, { offset, message: { ...entry.message, status: "sent" } });
      if (entry.copy === undefined && !client.channel(this.#name).hasHistory && offset === undefined) {
        for (const changed of this.#listeners) changed(entry.message);
      }
      this.#keep((each) => each !== entry || (entry.copy === undefined && offset !== undefined));
    }, (error: FlotillaError) => this.#failed(entry, error));
    return published;
  }

  /** Returns the key of the own message of which this is the server's copy, if it is one. */
  keyOf(data: string | Bytes, info: MessageInfo): string | undefined {
    if (this.#entries.length === 0 || this.#keys.has(info) || info.ephemeral) return this.#keys.get(info);
    const waiting = this.#connectionIds.has(info.connectionId)
      ? this.#entries.filter(({ copy }) => copy === undefined)
      : [];
    // Copies arrive in the order of the publications.
    const entry = waiting.find(({ offset }) => offset !== undefined && offset === info.offset) ??
      waiting.find(({ message }) => isSame(message.data, data)) ??
      waiting.find(({ message }) => message.status === "pending");
    if (entry !== undefined) entry.copy = data;
    this.#keys.set(info, entry?.message.key);
    this.#keep(({ copy, offset, message }) =>
      message.status === "pending" ||
      (copy === undefined && !(offset !== undefined && offset <= (info.offset ?? "")))
    );
    return entry?.message.key;
  }

  #failed(entry: Entry, error: FlotillaError): void {
    const { copy, message } = entry, discard = (): void => this.#keep((each) => each !== entry);
    // Only the reply was lost.
    if (
      copy !== undefined &&
      (isSame(copy, message.data) || error.code === "node-lost" || error.code === "timeout")
    ) return discard();
    const retry = (): void => {
      if (!this.#entries.includes(entry)) return;
      discard();
      void this.publish(message.data);
    };
    const key = copy === undefined ? message.key : `own ${count++}`;
    Object.assign(entry, {
      copy: undefined,
      message: { ...message, key, status: "failed", error, retry, discard },
    });
    this.#keep();
  }

  #keep(isKept: (entry: Entry) => boolean = () => true): void {
    this.#entries = this.#entries.filter(isKept);
    for (const changed of this.#listeners) changed();
  }
}

function isSame(one: string | Bytes, other: string | Bytes): boolean {
  if (typeof one === "string" || typeof other === "string") return one === other;
  return one.length === other.length && one.every((byte, at) => byte === other[at]);
}
