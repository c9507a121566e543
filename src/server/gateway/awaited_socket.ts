import type { SocketEvents } from "../../lib/net/socket.ts";
import type { OpenSocket } from "../sockets/contract.ts";

/** Admits an open socket when `opening` has resolved, which must not reject. Its messages wait until then. */
export function awaitedOpener(opening: Promise<OpenSocket>): OpenSocket {
  return (socket) => {
    let events: SocketEvents | undefined, isClosed = false, waiting = 0;
    const opened = opening.then((open) => void (isClosed || (events = open(socket))));
    return {
      // Returns a promise for a message that waits, so that the socket counts its memory.
      message(frame) {
        if (events !== undefined && waiting === 0) return events.message(frame);
        waiting++;
        return opened.then(() => {
          waiting--;
          return isClosed ? undefined : events?.message(frame);
        });
      },
      drain: () => events?.drain?.(),
      close(code, reason) {
        isClosed = true;
        events?.close(code, reason);
      },
    };
  };
}
