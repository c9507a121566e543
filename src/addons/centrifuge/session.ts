/** Answers the commands of one client that has signed in. */
import { channelAudience, userAudience } from "../../delivery/channel/audiences.ts";
import { CLIENT_PAGE_BYTES_MAX } from "../../server/gateway/client_logs.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { every, type Timer } from "../../lib/clock.ts";
import { describeThrown, FlotillaError, reasonOf } from "../../lib/errors.ts";
import { VERSION } from "../../lib/version.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { SocketEvents } from "../../lib/net/socket.ts";
import type { MembersEncoder, Result } from "../../protocol/commands.ts";
import { failureOf, refusal } from "./codes.ts";
import type { Gate } from "./gate.ts";
import type { HeldSocket } from "./held_socket.ts";
import { messagesIn, positionOf, readHistory, unrecoverable } from "./history.ts";
import type { Link } from "./link.ts";
import { presenceOf, publicationOf, statsOf } from "./pushes.ts";
import type { Command, HistoryRequest, HistoryResult, Lifetime, Reply, SessionAddress } from "./schema.ts";
import { Subscriptions, type SubscriptionSettings } from "./subscriptions.ts";
import { claimsOf, lifetimeOf } from "./tokens.ts";

/** How often a client is pinged, in seconds. The SDKs reconnect when a ping is 10 s late. */
const PING_S = 25;

type ResultOf<Kind> = Extract<Result, { readonly kind: Kind }>;

export class Session implements SocketEvents {
  readonly #link: Link;
  readonly #gate: Gate;
  readonly #socket: HeldSocket;
  readonly #subscriptions: Subscriptions;
  readonly #pings: Timer;

  constructor(gate: Gate, socket: HeldSocket, settings: SubscriptionSettings) {
    const { node, codec } = this.#link = gate.link;
    this.#gate = gate;
    this.#socket = socket;
    this.#subscriptions = new Subscriptions(gate, settings);
    this.#pings = every(node.clock, 1_000 * PING_S, () => void socket.send(codec.frame([{}])));
  }

  /** Answers the client's first command. Without a WebSocket, it has an `address`, and answers pings itself. */
  async connect(
    { id = 0, connect: { token = "", subs: asked = [] } = {} }: Command,
    address?: SessionAddress,
  ): Promise<void> {
    const { client, codec } = this.#link;
    try {
      await this.#subscriptions.connect(asked, (subs) => {
        const lifetime = token === "" ? {} : this.#lifetime(), pong = address !== undefined;
        const connect = {
          client: client.connectionId,
          version: VERSION,
          subs,
          ping: PING_S,
          pong,
          ...lifetime,
          ...address,
        };
        this.#socket.release(codec.frame([{ id, connect }]));
        this.drain();
      });
    } catch (thrown) {
      this.#socket.close(CLOSE.tryAgainLater, reasonOf(thrown));
    }
  }

  /** Returns a promise while a command is being answered, so that the socket counts it. */
  message(frame: string | Bytes): void {
    const { node, client, codec } = this.#link;
    let command: Command;
    try {
      command = codec.command(frame);
    } catch (thrown) {
      return this.#refuse(reasonOf(thrown));
    }
    const { id = 0, send, publish, rpc } = command;
    if (send !== undefined) return client.received(send.data ?? "") as void;
    if (id === 0 && Object.keys(command).every((name) => name === "id")) return;
    if (id === 0 || id >= 2 ** 32 || command.connect !== undefined) {
      return this.#refuse("a command needs an id, and only the first may be connect");
    }
    if (!client.accepts((publish ?? rpc)?.data ?? "")) return;
    const answered = this.#answer(id, command).catch((thrown) =>
      this.#link.reply({ id, error: failureOf(thrown) })
    )
      .catch((thrown) => {
        node.logger.error("closing a client: its command has failed", describeThrown(thrown));
        this.#socket.close(CLOSE.internal, "");
      });
    node.lifecycle.handling(answered);
    return answered as unknown as void;
  }

  drain(): void {
    this.#link.client.onDrain?.();
  }

  close(code: number): void {
    this.#pings.cancel();
    this.#gate.end();
    this.#link.client.ended(code);
  }

  #refuse(reason: string): void {
    this.#link.node.tally.countRejection("bad-request");
    this.#socket.close(CLOSE.protocolError, reason);
  }

  async #answer(id: number, command: Command): Promise<void> {
    const link = this.#link, { subscribe, presence, presence_stats: stats } = command;
    if (subscribe !== undefined) {
      return await this.#subscriptions.subscribe(
        subscribe,
        (result) => link.reply({ id, subscribe: result }),
      );
    }
    const { channel = "" } = presence ?? stats ?? {};
    if ((presence ?? stats) === undefined) return link.reply({ id, ...await this.#replyTo(command) });
    const encode: MembersEncoder = (members, bytesMax) =>
      link.codec.frame([{
        id,
        ...presence === undefined ? statsOf(members) : presenceOf(members, bytesMax),
      }]);
    link.send((await link.call({ kind: "members", channel, encode }) as ResultOf<"members">).list);
  }

  async #replyTo(
    { publish, unsubscribe, history, rpc, refresh, sub_refresh: subRefresh, ping }: Command,
  ): Promise<Reply> {
    const link = this.#link;
    if (publish !== undefined) {
      const { channel = "", data = "", type = 0 } = publish;
      if (type !== 0) throw new FlotillaError("unsupported", "cannot publish: this server has no maps");
      await link.call({ kind: "publish", channel, data }, data);
      return { publish: {} };
    }
    if (rpc !== undefined) {
      const { data = "", method = "" } = rpc;
      return {
        rpc: {
          data: (await link.call({ kind: "application", data, method }, data) as ResultOf<"data">).data,
        },
      };
    }
    if (unsubscribe !== undefined) {
      await this.#subscriptions.unsubscribe(unsubscribe.channel ?? "");
      return { unsubscribe: {} };
    }
    if (history !== undefined) return { history: await this.#history(history) };
    if (refresh !== undefined) return await this.#refresh(refresh.token ?? "");
    if (subRefresh !== undefined) {
      return {
        sub_refresh: await this.#subscriptions.refresh(subRefresh.channel ?? "", subRefresh.token ?? ""),
      };
    }
    if (ping !== undefined) return { ping: {} };
    throw refusal("methodNotFound", "this server does not know the command");
  }

  async #history(request: HistoryRequest): Promise<HistoryResult> {
    const { node, client } = this.#link, { channel: name = "" } = request;
    const isInbox = name === this.#link.inbox;
    const audience = isInbox ? userAudience(client.identity.userId ?? "") : channelAudience(name);
    let page: Awaited<ReturnType<typeof readHistory>>;
    const read = async (): Promise<ReturnType<typeof messagesIn>> => {
      page = await readHistory(node.channels.histories, audience, request, CLIENT_PAGE_BYTES_MAX);
      return messagesIn(page?.entries ?? [], client.connectionId);
    };
    const { entries } = await this.#link.call({
      kind: "select",
      name,
      asSubscriber: isInbox,
      read,
    }) as ResultOf<"page">;
    if (page === undefined) throw unrecoverable(name);
    return { publications: entries.map(publicationOf), ...positionOf(page.tail) };
  }

  /** After a refusal, the client tries again until its old token ends the connection. */
  async #refresh(token: string): Promise<Reply> {
    const { client } = this.#link;
    if (
      client.expiry !== undefined &&
      await client.expiry.renew(`${new URLSearchParams({ token })}`, true) !== true
    ) {
      throw new FlotillaError("handler-failed", "the server has not accepted the new token");
    }
    return { refresh: { client: client.connectionId, version: VERSION, ...this.#lifetime() } };
  }

  /** A client that cannot get a new token gives up if it is asked for one. So it is asked only if the token itself expires. */
  #lifetime(): Lifetime {
    const { client: { expiry, identity }, node } = this.#link;
    return claimsOf(identity.original).exp === undefined
      ? {}
      : lifetimeOf(expiry?.expiresAt ?? Infinity, node.clock.wallTime());
  }
}
