/** The rules of the rooms: a mention goes to that user's inbox, and only the author deletes a message. */
import type { Cluster, HistoryMessage, ServeOptions } from "flotilla";
import { typed } from "flotilla/events";
import { chat, type Mention } from "./events.ts";

/** How many messages a room keeps, and how many mentions an inbox. */
export const KEPT: Record<"messages" | "mentions", number> = { messages: 1_000, mentions: 50 };

const dataOf = ({ data }: HistoryMessage): Mention => JSON.parse(String(data)).data;
const namedIn = (text: string): string[] =>
  [...new Set(text.match(/(?<=@)[\p{L}\p{M}\p{N}_]{1,30}/gu))].slice(0, 5);

export function rooms(cluster: Cluster): Pick<ServeOptions, "onPublish" | "onRequest"> {
  const events = typed(cluster, chat);
  const mentionOf = async (user: string, from: string, id: string): Promise<HistoryMessage | undefined> =>
    (await cluster.user(user).history({ last: KEPT.mentions }))
      .find((each) => dataOf(each).id === id && dataOf(each).from === from);

  const { onPublish, onRequest } = events.handlers({
    async delete({ channel, offset }, { userId = "" }) {
      const room = cluster.channel(channel);
      const found = (await room.history({ last: KEPT.messages })).find((each) => each.offset === offset);
      if (found === undefined) return;
      if (found.userId !== userId) throw new Error(`${userId} may not delete a message of ${found.userId}`);
      const { id, text } = dataOf(found);
      for (const user of namedIn(text)) {
        const mention = await mentionOf(user, userId, id);
        if (mention) await cluster.user(user).deleteMessage(mention.offset);
      }
      await room.deleteMessage(offset);
    },
  });

  return {
    onRequest,
    async onPublish(publication, served) {
      const checked = await onPublish(publication, served);
      if (typeof checked !== "string") return checked;
      const { channel, ephemeral = false, identity: { userId: from = "" } } = publication;
      const { event, data } = JSON.parse(checked);
      // A history keeps all messages, and nothing else.
      if (event === "typing" || ephemeral) return event === "typing" && ephemeral;
      for (const user of namedIn(data.text)) {
        // After a lost connection, the page sends its message again.
        if (!await mentionOf(user, from, data.id)) {
          // With the sender's userId, erasing her also removes the mention.
          await events.user(user).emit("mention", { ...data, from, channel }, { userId: from });
        }
      }
      return checked;
    },
  };
}
