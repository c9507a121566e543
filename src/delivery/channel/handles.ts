import { HISTORY_LAST_DEFAULT, isForward } from "../../protocol/values.ts";
import { CompactedError } from "../../lib/compacted.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../../lib/ids.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import type { Logger } from "../../lib/logger.ts";
import { ZERO_OFFSET } from "../../lib/offset.ts";
import {
  checkNames,
  checkObject,
  checkOptions,
  type Names,
  type OptionRules,
  rejectionOfNames,
} from "../../lib/option_rules.ts";
import type { Scheduler } from "../../lib/load/scheduler.ts";
import { dataOf } from "../../store/log/entry.ts";
import type { ProducerMark } from "../../store/log/store.ts";
import type { Published } from "../router/contract.ts";
import type { Address, Publisher, Sender } from "../router/publisher.ts";
import {
  type Audiences,
  channelAudience,
  type ChannelPresence,
  internalAudience,
  userAudience,
} from "./audiences.ts";
import {
  type Channel,
  type ChannelPublishOptions,
  checkChannelName,
  checkPublicationId,
  type HistoryMessage,
  type HistoryOptions,
  type Member,
  type MemberOptions,
  type UserHandle,
} from "./contract.ts";
import type { Histories, SendCopies } from "./history/histories.ts";
import { type Found, infoOf as messageInfoOf, positioned } from "./history/page.ts";
import { restartOf } from "./history/positions.ts";
import { logNameOf } from "./history/rules.ts";
import type { Latest } from "./latest/latest.ts";
import { infoOf } from "./member_info.ts";
import type { MemberLists } from "./member_lists.ts";
import type { MessageListener, MessageListeners } from "./message_listeners.ts";
import { type Bans, doneOf } from "../bans/bans.ts";
import type { OwnerRequests } from "./owner_requests.ts";
import type { PresenceListeners } from "./presence/listeners.ts";
import type { PublicationCount } from "./publication_count.ts";
import type { Readers } from "./reading/readers.ts";

const PUBLISH_NAMES: Names<ChannelPublishOptions> = {
  except: true,
  userId: true,
  ephemeral: true,
  messageId: true,
  messageType: true,
  timeoutMs: true,
  signal: true,
};

/** `Histories` checks the values. */
const HISTORY_RULES: OptionRules<HistoryOptions> = {
  last: [() => true, ""],
  before: [() => true, ""],
  after: [() => true, ""],
  limit: [() => true, ""],
};

interface Parts {
  readonly logger: Logger;
  /** See `ChannelsContext`. */
  readonly explain: (thrown: unknown) => never;
  readonly options: { readonly deliveryTimeoutMs: number; readonly peerTimeoutMs: number };
  readonly scheduler: Scheduler;
  readonly audiences: Audiences;
  readonly publisher: Publisher;
  readonly count: PublicationCount;
  readonly histories: Histories;
  readonly latest: Latest;
  readonly ownerRequests: OwnerRequests;
  readonly bans: () => Bans;
  readonly memberLists: MemberLists;
  readonly messageListeners: MessageListeners;
  readonly readers: Readers;
  readonly presenceListeners: PresenceListeners;
  /** Throws `unsupported` unless the channel has presence. */
  presenceOf(name: string): ChannelPresence;
}

/** The nodes that take part in something of Flotilla's own. No client, option or consumer can name it. */
export interface InternalAudience {
  /** Resolves when the other nodes know that this one listens. Never rejects. */
  readonly confirmed: Promise<void>;
  /** Also reaches this node's listeners. */
  publish(data: Uint8Array): Promise<unknown>;
  readonly leave: Unsubscribe;
}

/** What the application does with a channel or a user, whichever nodes have their connections. */
export class Handles {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  channel(name: string): Channel {
    checkChannelName(name);
    const { explain } = this.#parts;
    return {
      name,
      publish: (data, options) => rejectionOf(options) ?? this.publish(name, data, options).catch(explain),
      history: (options) => this.#history(channelAudience(name), options),
      deleteMessage: (offset) => this.#parts.histories.eraser.deleteMessage(channelAudience(name), offset),
      clearHistory: () => this.#parts.histories.eraser.clear(channelAudience(name)),
      add: (connectionId, options) =>
        this.#parts.scheduler.after(this.#add(name, connectionId, options).catch(explain)),
      remove: (connectionId) => this.#parts.bans().remove(name, connectionId).then(doneOf).catch(explain),
      messages: (options) => this.#parts.readers.of(channelAudience(name), options),
      members: () => this.#parts.memberLists.ofChannel(name),
      on: (event: string, listener: (...args: never[]) => void) => this.#on(name, event, listener),
    };
  }

  user(userId: string): UserHandle {
    if (!isConnectionId(userId)) {
      throw new FlotillaError("invalid-option", `cannot use user ${shown(userId)}: it is not a valid userId`);
    }
    const audience = userAudience(userId);
    return {
      userId,
      publish: (data, options = {}) =>
        rejectionOf(options) ?? this.#publish({ audience }, data, options).catch(this.#parts.explain),
      history: (options) => this.#history(audience, options),
      deleteMessage: (offset) => this.#parts.histories.eraser.deleteMessage(audience, offset),
      clearHistory: () => this.#parts.histories.eraser.clear(audience),
      erase: (options) => this.#parts.histories.eraser.eraseUser(userId, options),
      messages: (options) => this.#parts.readers.of(audience, options),
      connections: () => this.#parts.memberLists.ofUser(userId),
      close: (code = 1000, reason = "") =>
        this.#parts.bans().ofUser(userId, { code, reason }).then(({ count }) => count),
      reauthorize: () => this.#parts.bans().ofUser(userId, { reauthorize: true }).then(({ count }) => count),
    };
  }

  internal(name: string, listener: MessageListener): InternalAudience {
    const { audiences, messageListeners, publisher } = this.#parts, audience = internalAudience(name);
    return {
      leave: messageListeners.on(audience, listener),
      confirmed: audiences.confirmed(audience),
      publish: (data) => publisher.publish({ audience }, data, audiences),
    };
  }

  /** Resolves with the ids of the nodes that listen to an internal audience, which may include this one. */
  listenersOfInternal(name: string): Promise<readonly string[]> {
    return this.#parts.audiences.allNodesOf(internalAudience(name));
  }

  /** See `Channel.publish`. `sender` is the publishing connection. It is omitted when a server publishes.
   * With a `mark`, a history recognizes a repeated publication. */
  publish(
    name: string,
    data: string | Uint8Array,
    options: ChannelPublishOptions = {},
    sender?: Sender,
    mark?: ProducerMark,
  ): Promise<Published> {
    try {
      checkChannelName(name);
    } catch (thrown) {
      return Promise.reject(thrown);
    }
    return this.#publish({ audience: channelAudience(name), channel: name, sender }, data, options, mark);
  }

  #publish(
    address: Address,
    data: string | Uint8Array,
    options: ChannelPublishOptions,
    mark?: ProducerMark,
  ): Promise<Published> {
    return this.#parts.count.of(address, data, () => this.#send(address, data, options, mark));
  }

  #send(
    address: Address,
    data: string | Uint8Array,
    options: ChannelPublishOptions,
    mark?: ProducerMark,
  ): Promise<Published> {
    checkObject(options);
    const { except, ephemeral = false, messageId, userId = null } = options,
      { audiences, histories, latest, publisher } = this.#parts;
    if (messageId !== undefined) {
      checkPublicationId(messageId);
      options = { ...options, messageId: undefined };
    }
    if (except !== undefined && !isConnectionId(except)) {
      throw new FlotillaError(
        "invalid-option",
        `cannot publish: except must be a connectionId, not ${shown(except)}`,
      );
    }
    if (userId !== null) {
      if (!isConnectionId(userId)) {
        throw new FlotillaError(
          "invalid-option",
          `cannot publish: userId must be ${CONNECTION_ID_RULE}, not ${shown(userId)}`,
        );
      }
      address = { ...address, sender: { connectionId: null, userId } };
    }
    const to = except === undefined ? address : { ...address, except };
    if (ephemeral === true) return publisher.publish({ ...to, isEphemeral: true }, data, audiences, options);
    if (ephemeral !== false) {
      throw new FlotillaError(
        "invalid-option",
        `cannot publish: ephemeral must be true or false, not ${shown(ephemeral)}`,
      );
    }
    if (histories.rules.isLatest(address.audience)) {
      return latest.publish(
        to,
        data,
        (versioned, value) => publisher.publish(versioned, value, audiences, options),
      );
    }
    const settings = histories.rules.forPublishing(address.audience);
    if (settings === undefined) return publisher.publish(to, data, audiences, options);
    return histories.publish(to, settings, data, options, this.#copier(to), mark, messageId);
  }

  #copier(address: Address): SendCopies {
    const { audiences, publisher } = this.#parts;
    return (data, isWanted) =>
      publisher.publish(address, data, {
        nodesOf: (audience) => audiences.knownNodesOf(audience).filter(isWanted),
        find: (audience) =>
          audiences.find(audience)?.then((found) => ({
            nodesOf: () => found.nodesOf(audience).filter(isWanted),
          })),
      });
  }

  async #history(audience: string, options: HistoryOptions = {}): Promise<HistoryMessage[]> {
    checkOptions<HistoryOptions>(options, HISTORY_RULES);
    const page = isForward(options)
      ? await this.#laterPage(audience, options)
      : await this.#parts.histories.page(audience, options.last ?? HISTORY_LAST_DEFAULT, options.before);
    return positioned(page).map((each) => ({
      data: dataOf(each),
      ...messageInfoOf(each),
      position: each.position,
    }));
  }

  async #laterPage(audience: string, { after, limit }: HistoryOptions): Promise<Found> {
    const opened = await this.#parts.histories.after(audience, after, limit ?? HISTORY_LAST_DEFAULT);
    if (opened.isGap) throw new CompactedError(logNameOf(audience), after ?? ZERO_OFFSET, restartOf(opened));
    return opened;
  }

  async #add(name: string, connectionId: string, options: MemberOptions = {}): Promise<void> {
    checkNames("add", options, { info: true });
    const { deliveryTimeoutMs, peerTimeoutMs } = this.#parts.options;
    // The connection's node replies only after all nodes have confirmed the subscription. An unresponsive
    // node can delay the reply by up to `peerTimeoutMs`. If only the packets to that node are lost, the delay doubles:
    // the node keeps sending pings until its own timeout.
    const timeoutMs = Math.min(2 * peerTimeoutMs + deliveryTimeoutMs, TIMER_MS_MAX);
    await this.#parts.ownerRequests.call(connectionId, "add", { connectionId, name, info: infoOf(options) }, {
      timeoutMs,
    });
  }

  #on(name: string, event: string, listener: (...args: never[]) => void): Unsubscribe {
    if (event === "join" || event === "leave" || event === "update") {
      const call = listener as unknown as (member: Member) => void;
      return this.#parts.presenceListeners.on(name, this.#parts.presenceOf(name), event, call);
    }
    if (event !== "message") {
      const rule = 'the events are "message", "join", "leave" and "update"';
      throw new FlotillaError("invalid-option", `cannot listen to ${shown(event)}: ${rule}`);
    }
    return this.#parts.messageListeners.on(channelAudience(name), listener as MessageListener);
  }
}

function rejectionOf(options: ChannelPublishOptions | undefined): Promise<never> | undefined {
  return rejectionOfNames("publish", options, PUBLISH_NAMES);
}
