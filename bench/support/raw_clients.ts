/**
 * WebSocket clients that only count messages and answer pings. They use hardly any processor time, so that
 * thousands of them can run on the same machine as the server under test. A benchmark can also read the
 * messages. For Bun only.
 */

import { FrameReader, OPCODE, openRawSocket, PONG, type RawFrame, type RawSocket } from "./raw_socket.ts";

/** The maximum number of concurrent connection attempts. */
const CONNECTING_MAX = 128;
const CONNECT_MS_MAX = 60_000;

export interface RawClients {
  /** How many messages all clients together have received. */
  readonly messages: number;
  /** How many clients have lost their connection. */
  readonly closed: number;
  close(): void;
}

/**
 * Connects one client to `clientUrl?id=…` for each id. Rejects if one of them cannot connect. `heard` is called
 * for each message of each client, with the first `keptBytes` bytes.
 */
export async function connectRawClients(
  clientUrl: string,
  ids: readonly string[],
  heard?: (message: RawFrame, socket: RawSocket | undefined) => void,
  keptBytes = 0,
): Promise<RawClients> {
  const sockets: RawSocket[] = [];
  const state = { messages: 0, closed: 0 };
  const deadline = performance.now() + CONNECT_MS_MAX;

  const connect = async (id: string): Promise<void> => {
    let own: RawSocket | undefined;
    const frames = new FrameReader((frame) => {
      if (frame.opcode === OPCODE.binary || frame.opcode === OPCODE.text) {
        state.messages++;
        heard?.(frame, own);
      } else if (frame.opcode === OPCODE.ping) own?.write(PONG);
    }, keptBytes);
    const received = (bytes: Uint8Array, socket: RawSocket): void => {
      own = socket;
      frames.take(bytes);
    };
    sockets.push(await openRawSocket({ clientUrl, id, received, closed: () => void state.closed++ }));
  };

  let next = 0;
  const line = async (): Promise<void> => {
    while (next < ids.length) {
      if (performance.now() > deadline) {
        throw new Error(`${ids.length} clients did not connect within a minute`);
      }
      await connect(ids[next++] ?? "");
    }
  };
  await Promise.all(Array.from({ length: CONNECTING_MAX }, line));
  return Object.assign(state, {
    close() {
      for (const socket of sockets) socket.end();
    },
  });
}
