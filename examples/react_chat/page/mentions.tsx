import { useInbox } from "flotilla/react";
import type { ReactElement } from "react";
import type { Mention } from "../events.ts";

export function Mentions(): ReactElement {
  const { messages, unread, markRead } = useInbox();
  return (
    <details>
      <summary>Mentions {unread > 0 && <mark>{unread}</mark>}</summary>
      <div>
        {messages.length === 0 && <p>Nobody has written your name after an @ yet.</p>}
        {unread > 0 && <button type="button" onClick={markRead}>Mark all as read</button>}
        <ul>
          {messages.toReversed().map(({ key, data, isRead }) => {
            const { from, channel, text }: Mention = JSON.parse(String(data)).data;
            return (
              <li key={key} className={isRead ? "" : "unread"}>
                <small>
                  <b>{from}</b> in {channel.replace("room:", "#")}
                </small>
                <p>{text}</p>
              </li>
            );
          })}
        </ul>
      </div>
    </details>
  );
}
