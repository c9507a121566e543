import type { Clock } from "../../../lib/clock.ts";
import { FlotillaError, shown } from "../../../lib/errors.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../../../lib/ids.ts";
import { nextMoment } from "../../../lib/moment.ts";
import { isOffset } from "../../../lib/offset.ts";
import { checkOptions, oneOf, type OptionRules } from "../../../lib/option_rules.ts";
import type { BanList } from "../../bans/ban_list.ts";
import { type Audiences, isChannel, userAudience } from "../audiences.ts";
import type { Histories } from "../history/histories.ts";
import type { MessageListeners } from "../message_listeners.ts";
import type { ChannelMessage, MessageReader, MessagesOptions } from "./contract.ts";
import { HistorySource } from "./history_source.ts";
import { LiveSource } from "./live_source.ts";
import { Reader, type Sink, type Source } from "./reader.ts";
import { UserGuard } from "./user_guard.ts";

type Options = MessagesOptions<boolean>;

const RULES: OptionRules<Options> = {
  after: [(value) => value === null || isOffset(value), "the offset of a message"],
  signal: [(value) => value instanceof AbortSignal, "an AbortSignal"],
  gaps: [oneOf(true, false), "true or false"],
  userId: [(value) => value === null || isConnectionId(value), `a string of ${CONNECTION_ID_RULE}`],
};

/** For whom a reader reads. Its `connectionId` belongs to no connection. */
export interface ReadingUser {
  readonly userId: string;
  readonly connectionId: string;
}

interface Reading {
  readonly sink: Sink;
  readonly wantsGaps: boolean;
  /** Undefined once the node has stopped. */
  source: Source | undefined;
}

interface Parts {
  readonly histories: Histories;
  readonly listeners: MessageListeners;
  readonly audiences: Pick<Audiences, "confirmed">;
  readonly banList: Pick<BanList, "watch">;
  readonly clock: Clock;
  /** A guest is told of no bans. */
  readonly isGuest: boolean;
}

/** The calls of `messages()` on this node. */
export class Readers {
  /** The `authorize` of each way in for clients. After `reauthorize()`, a reader needs the consent of all. */
  readonly authorizers: Map<string, (user: ReadingUser, channel: string) => Promise<boolean>> = new Map();
  readonly #parts: Parts;
  readonly #reading = new Set<Reading>();
  readonly #joining = Promise.withResolvers<void>();
  #guarded = 0;
  #state: "running" | "stopped" | "ended" = "running";
  #endsWithProcess = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** See `Channel.messages`. */
  of<Gaps extends boolean>(audience: string, options: Options = {}): MessageReader<ChannelMessage, Gaps> {
    checkOptions<Options>(options, RULES);
    const { histories, clock, isGuest } = this.#parts, subject = describe(audience);
    if (typeof options.after === "string" && histories.rules.own(audience) === undefined) {
      const why = "this node keeps no history of it; set the option history, or leave out after";
      throw new FlotillaError("unsupported", `cannot resume ${subject}: ${why}`);
    }
    if (typeof options.userId === "string" && isGuest) {
      const why = "a guest is told of no bans; read on a node that is no guest, or leave out userId";
      throw new FlotillaError("unsupported", `cannot read ${subject} for a user: ${why}`);
    }
    const reader = new Reader(subject, (sink) => this.#open(audience, options, sink), clock, options.signal);
    return reader as MessageReader<ChannelMessage, Gaps>;
  }

  /** Must be called once this node knows its peers. */
  joined(): void {
    this.#joining.resolve();
  }

  /** Must be called when this node may have missed publications of another. */
  missed(): void {
    for (const { source } of this.#reading) if (source instanceof LiveSource) source.missed();
  }

  /**
   * Keeps the readers from ending when the node stops, because the process exits then. That cuts the sockets of their
   * subscribers, who reconnect. An end or an error would end their subscriptions for good.
   */
  endWithProcess(): void {
    this.#endsWithProcess = true;
  }

  /** The readers get nothing more. */
  stop(): void {
    if (this.#state === "running") this.#state = "stopped";
    for (const reading of this.#reading) {
      reading.source?.stop();
      reading.source = undefined;
    }
  }

  /** Ends all readers, also later ones. Must be a shutdown's last step, because a rejection may end the process. */
  end(): void {
    if (this.#endsWithProcess) return;
    this.#state = "ended";
    for (const reading of this.#reading) endAsStopped(reading);
  }

  #open(audience: string, { after, gaps = false, userId }: Options, sink: Sink): Source {
    const source = this.#state === "running"
      ? this.#kept(audience, after ?? undefined, gaps, sink) ?? this.#live(audience, gaps, sink)
      : undefined;
    const reading = { sink, wantsGaps: gaps, source };
    if (this.#state === "ended") queueMicrotask(() => endAsStopped(reading));
    const unguard = typeof userId === "string" ? this.#guard(audience, userId, sink) : undefined;
    this.#reading.add(reading);
    return {
      drained: () => reading.source?.drained?.(),
      stop: () => {
        this.#reading.delete(reading);
        reading.source?.stop();
        unguard?.();
      },
    };
  }

  #kept(audience: string, after: string | undefined, wantsGaps: boolean, sink: Sink): Source | undefined {
    const borrowed = this.#parts.histories.borrow(audience);
    if (borrowed === undefined) return undefined;
    const source = new HistorySource(borrowed.feed, borrowed.release, sink, wantsGaps);
    void source.begin(after, this.#parts.clock.now());
    return source;
  }

  #live(audience: string, wantsGaps: boolean, sink: Sink): Source {
    const { listeners, audiences } = this.#parts;
    const source = new LiveSource((listener) => listeners.on(audience, listener), sink, wantsGaps);
    void this.#joining.promise.then(() => audiences.confirmed(audience)).then(() => sink.began(undefined));
    return source;
  }

  #guard(audience: string, userId: string, sink: Sink): Unsubscribe {
    const { banList, clock } = this.#parts;
    const user = { userId, connectionId: `messages:${++this.#guarded}` };
    const channel = isChannel(audience) ? audience.slice(1) : undefined;
    const mayRead = async (): Promise<boolean> => {
      if (channel === undefined) return audience === userAudience(userId);
      const answers = await Promise.all(
        [...this.authorizers.values()].map((allows) => allows(user, channel)),
      );
      return answers.length > 0 && !answers.includes(false);
    };
    return banList.watch(user, nextMoment(clock), new UserGuard(sink, userId, channel, mayRead));
  }
}

/** A reader with `gaps` must miss nothing untold. Any other may be a loop in the background, which nobody would catch. */
function endAsStopped({ sink, wantsGaps }: Reading): void {
  if (!wantsGaps) return sink.end();
  const why = "this node has stopped; go on at another node, or pass a signal and abort it before shutdown()";
  sink.end(new FlotillaError("not-running", `cannot read ${sink.subject}: ${why}`));
}

function describe(audience: string): string {
  return `the messages of ${isChannel(audience) ? "channel" : "user"} ${shown(audience.slice(1))}`;
}
