/** What the actor `write` does, as a Durable Object with SQLite. workerd holds the broadcast back until the write is kept. */
export class Room {
  constructor(context) {
    this.context = context;
  }

  fetch() {
    const [client, server] = Object.values(new WebSocketPair());
    this.context.acceptWebSocket(server);
    return new Response(null, { status: 101, webSocket: client });
  }

  webSocketMessage(_socket, data) {
    this.context.storage.kv.put("latest", data);
    for (const socket of this.context.getWebSockets()) socket.send(data);
  }
}

export default {
  fetch: (request, env) => env.ROOM.get(env.ROOM.idFromName(new URL(request.url).pathname)).fetch(request),
};
