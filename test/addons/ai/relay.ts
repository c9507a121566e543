/** Stands between a page and a node. It signs clients in by the subprotocol `flotilla.token`, and has faults. */
import { createServer } from "node:http";
import { WebSocketServer } from "ws";

/** `userOf(token)` is the userId, or undefined if the token is refused. */
export async function startRelay(target, userOf) {
  const pairs = new Set(), server = createServer();
  const handleProtocols = (offers) => relay.isOld ? [...offers][0] : "flotilla.token";
  const sockets = new WebSocketServer({ noServer: true, handleProtocols });
  const relay = {
    target,
    urls: [],
    /** How many messages the pages have sent. */
    sent: 0,
    isDown: false,
    /** Whether to select the first subprotocol and pass everything on, as a server with `acceptor()` may. */
    isOld: false,
    /** Whether the node's messages are lost on new connections. */
    isDeaf: false,
    pairs,
    cut: () => pairs.forEach(({ near }) => near.terminate()),
    mute: () => pairs.forEach((pair) => pair.isMute = true),
    async [Symbol.asyncDispose]() {
      relay.isDown = true;
      relay.cut();
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
  server.on("upgrade", (request, socket, head) => {
    const hasProtocol = !relay.isOld && request.headers["sec-websocket-protocol"]?.includes("flotilla.token");
    relay.urls.push(request.url);
    if (relay.isDown) return void socket.destroy();
    sockets.handleUpgrade(request, socket, head, (near) => {
      const pair = { near, isMute: false }, { isDeaf } = relay;
      let far, opened;
      const dial = (path) => {
        far = new WebSocket(relay.target + path);
        opened = new Promise((resolve) => far.onopen = resolve);
        far.onmessage = ({ data }) => pair.isMute || isDeaf || near.send(data);
        far.onclose = ({ code }) => pair.isMute || near.close(code === 1009 || code >= 4000 ? code : 1001);
      };
      pairs.add(pair);
      if (!hasProtocol) dial(request.url);
      near.on("error", () => {}).on("close", () => (pairs.delete(pair), opened?.then(() => far.close())));
      near.on("message", (data) => {
        const text = String(data);
        relay.sent++;
        if (far !== undefined) return void (pair.isMute || opened.then(() => far.send(text)));
        if (userOf(text) === undefined) return near.close(4001);
        near.send(JSON.stringify({ userId: userOf(text) }));
        dial(`/ws?token=${text}`);
      });
    });
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  return Object.assign(relay, { url: `ws://127.0.0.1:${server.address().port}/ws` });
}
