/** The encoders that all clients of one encoding share, so that a node encodes each publication once for them. */
import { isChannel } from "../../delivery/channel/audiences.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { countOf } from "../../lib/offset.ts";
import type { ClientProtocol, Frame } from "../../protocol/contract.ts";
import type { StoredMember } from "../../protocol/members.ts";
import { decodePublication } from "../../protocol/relayed.ts";
import type { WireEntry } from "../../protocol/values.ts";
import { type Codec, FRAME_COMMANDS_MAX, malformed } from "./codec.ts";
import { STATE_INVALIDATED, UNSUBSCRIBE } from "./codes.ts";
import { textIn } from "./json.ts";
import type { ClientInfo, Publication, Push, Reply } from "./schema.ts";

/** A client gets its inbox as a subscription, because only that can recover. Its name is this and the userId. */
export const INBOX = "flotilla:inbox:";

/** How long a client may take to sign in, in ms. Most SDKs fetch their token only when the socket has opened. */
const CONNECT_WAIT_MS = 10_000;

/** Finds a connection among the members that presence knows. */
export type FindMember = (channel: string, connectionId: string) => StoredMember | undefined;

export type SharedProtocol = Omit<ClientProtocol, "gate">;

export function protocolOf({ frame, command }: Codec, findMember?: FindMember): SharedProtocol {
  const senderIn = (channel: string, client: string, user: string): ClientInfo | undefined => {
    const member = client === "" ? undefined : findMember?.(channel, client);
    // Another user may have the connectionId by now.
    return member !== undefined && (member.userId ?? "") === user ? infoOf(member) : senderOf(client, user);
  };
  const push = (push: Push): Frame => frame([{ push }]);
  return {
    // A session decodes the commands, and passes on only the data of `send`.
    decode: (data) => ({ kind: "message", data }),
    signIn: {
      heldMax: FRAME_COMMANDS_MAX,
      waitMs: CONNECT_WAIT_MS,
      tokenIn(first) {
        const { id = 0, connect } = command(first);
        if (connect !== undefined && id > 0) return connect.token ?? "";
        throw malformed("the first must be connect");
      },
    },
    message: (data) => push({ message: { data } }),
    publication(publication) {
      const { data, head = publication.relayed() } = publication, { channel, info } = decodePublication(head);
      if (channel === "") return push({ message: { data } });
      return push({
        channel,
        pub: { data, info: senderIn(channel, info.connectionId ?? "", info.userId ?? "") },
      });
    },
    channels: {
      tellsUpdates: false,
      isPerConnection: true,
      presence: (channel, event, member) => push({ channel, [event]: { info: infoOf(member) } }),
      members: (members) => frame([presenceOf(members)]),
      removed: (channel) =>
        push({ channel, unsubscribe: { code: UNSUBSCRIBE.byServer, reason: "server unsubscribe" } }),
    },
    histories: {
      tellsDeletions: false,
      entries(audience, _from, _to, entries) {
        const channel = channelOf(audience);
        return frame(entries.map((entry) => {
          const pub = { ...publicationOf(entry), info: senderIn(channel, entry.connectionId, entry.userId) };
          return { push: { channel, pub } };
        }));
      },
    },
    closeToRenew: STATE_INVALIDATED,
    hasStreams: false,
  };
}

export function channelOf(audience: string): string {
  return (isChannel(audience) ? "" : INBOX) + audience.slice(1);
}

export function publicationOf({ payload, isText, connectionId, userId, offset }: WireEntry): Publication {
  const data = (isText ? textIn(payload) : undefined) ?? payload as Bytes;
  return { data, info: senderOf(connectionId, userId), offset: countOf(offset) };
}

function senderOf(client: string, user: string): ClientInfo | undefined {
  return client === "" && user === "" ? undefined : { user, client };
}

/** A member has one `info`, and applications look for it in either field. */
export function infoOf(
  { connectionId, userId, info }: Pick<StoredMember, "connectionId" | "userId" | "info">,
): ClientInfo {
  const given = info === "null" ? undefined : info;
  return { user: userId ?? "", client: connectionId, conn_info: given, chan_info: given };
}

/** Stops early once the list is sure to be longer than `bytesMax`. */
export function presenceOf(members: readonly StoredMember[], bytesMax: number = Infinity): Reply {
  const presence: [string, ClientInfo][] = [];
  for (const member of members) {
    presence.push([member.connectionId, infoOf(member)]);
    if ((bytesMax -= member.info === "null" ? 0 : 2 * member.info.length) < 0) break;
  }
  return { presence: { presence } };
}

/** All anonymous clients count as one user, as in Centrifugo. */
export function statsOf(members: readonly StoredMember[]): Reply {
  return {
    presence_stats: {
      num_clients: members.length,
      num_users: new Set(members.map(({ userId }) => userId)).size,
    },
  };
}
