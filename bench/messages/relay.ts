/**
 * The benchmark's baseline: a minimal relay between two servers over one WebSocket. The sender puts all
 * messages of one event loop turn into one frame. The receiver makes one write for each client, and answers with the number of delivered messages.
 * The relay has no failure handling, queue limits or client lookup, so it shows the minimum cost of sending
 * and answering messages on a runtime.
 */
import { type ClientWebSocket, openClientWebSocket } from "../../src/lib/net/client_websocket.ts";
import type { Contender } from "./contract.ts";
import { connectPlainClient } from "./plain_client.ts";
import { sendTogether, serveBare, type ServerEnd } from "../support/bare_servers.ts";
import { decodeBatch, decodeCount, encodeBatches, encodeCount, type Outgoing } from "./relay_wire.ts";

export const relay: Contender = {
  async own() {
    const clients: (ServerEnd | undefined)[] = [];
    const server = await serveBare({
      opened(socket, id) {
        if (id !== null) clients[numberOf(id)] = socket;
      },
      message(peer, frame) {
        const batches = new Map<ServerEnd | undefined, Uint8Array<ArrayBuffer>[]>();
        const count = decodeBatch(frame, (connection, payload) => {
          const client = clients[connection];
          if (batches.get(client)?.push(payload) === undefined) batches.set(client, [payload]);
        });
        for (const [client, payloads] of batches) if (client !== undefined) sendTogether(client, payloads);
        // Answers immediately, because the answer carries the TCP acknowledgement. A sender on Deno uses
        // Nagle's algorithm, and would hold back its next frame for up to 40 ms until that acknowledgement
        // arrives.
        peer.send(encodeCount(count));
      },
    });
    const url = `ws://127.0.0.1:${server.port}/`;
    return { peerUrl: url, clientUrl: url, stop: () => server.stop() };
  },

  async sendTo(peerUrl, connectionIds) {
    const { webSocket: socket } = await new Promise<ClientWebSocket>((resolve, reject) => {
      openClientWebSocket(
        peerUrl,
        { headers: {}, protocols: [], signal: new AbortController().signal },
        resolve,
      ).catch(reject);
    });
    socket.binaryType = "arraybuffer";
    await new Promise((resolve, reject) => {
      socket.addEventListener("open", resolve);
      socket.addEventListener("error", () => reject(new Error(`could not connect to ${peerUrl}`)));
    });
    const numbers = new Map(connectionIds.map((id) => [id, numberOf(id)]));
    let batch: Outgoing[] = [];
    /**
     * The functions that resolve the promises of `send()`, oldest first. The functions before the index
     * `answered` have already been called.
     */
    let waiting: (() => void)[] = [];
    let answered = 0;
    socket.addEventListener("message", (event) => {
      const end = answered + decodeCount(event.data as ArrayBuffer);
      while (answered < end) waiting[answered++]?.();
      if (answered < 4_096) return;
      waiting = waiting.slice(answered);
      answered = 0;
    });
    const flush = (): void => {
      for (const frame of encodeBatches(batch, Infinity)) socket.send(frame);
      batch = [];
    };
    return {
      send(connectionId, payload) {
        const connection = numbers.get(connectionId);
        if (connection === undefined) return Promise.reject(new Error(`${connectionId} is not connected`));
        if (batch.length === 0) queueMicrotask(flush);
        batch.push({ connection, payload });
        return new Promise((resolve) => waiting.push(resolve));
      },
      async stop() {
        socket.close();
      },
    };
  },

  connect: connectPlainClient,
};

function numberOf(connectionId: string): number {
  return Number(connectionId.slice(connectionId.lastIndexOf("-") + 1));
}
