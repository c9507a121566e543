/**
 * Benchmarks Socket.IO with its Redis adapters. Each message is broadcast to a room with one client, and the
 * client acknowledges the message. Socket.IO has no other way to confirm delivery to a sender on another
 * server.
 */
import { io } from "socket.io-client";
import { type SocketIoServer, startSocketIo } from "../support/socket_io_server.ts";
import type { Contender, Setup } from "./contract.ts";

const ANSWER_TIMEOUT_MS = 5_000;

async function join({ redisUrl }: Setup, adapter: "pub/sub" | "streams"): Promise<SocketIoServer> {
  if (redisUrl === null) throw new Error("Socket.IO needs Redis, which is not installed");
  return await startSocketIo(redisUrl, adapter);
}

export const socketIo: Contender = contender("pub/sub");
export const socketIoStreams: Contender = contender("streams");

function contender(adapter: "pub/sub" | "streams"): Contender {
  return {
    async own(setup) {
      const { server, listen, stop } = await join(setup, adapter);
      server.on("connection", (socket) => void socket.join(String(socket.handshake.query["id"])));
      const port = await listen();
      return { peerUrl: "", clientUrl: `http://127.0.0.1:${port}`, stop };
    },

    async sendTo(_peerUrl, _connectionIds, setup) {
      const { server, stop } = await join(setup, adapter);
      return {
        async send(connectionId, payload) {
          const room = server.to(connectionId).timeout(ANSWER_TIMEOUT_MS);
          const answers: readonly unknown[] = await room.emitWithAck("message", payload);
          if (answers.length !== 1) {
            throw new Error(`a message to ${connectionId} got ${answers.length} answers instead of one`);
          }
        },
        stop,
      };
    },

    async connect(clientUrl, connectionId, received) {
      const socket = io(clientUrl, {
        transports: ["websocket"],
        query: { id: connectionId },
        forceNew: true,
      });
      socket.on("message", (payload: ArrayBuffer | Uint8Array, answer: () => void) => {
        received(payload instanceof ArrayBuffer ? new Uint8Array(payload) : payload);
        answer();
      });
      await new Promise<void>((resolve, reject) => {
        socket.on("connect", resolve);
        socket.on("connect_error", reject);
      });
      return { close: () => void socket.close() };
    },
  };
}
