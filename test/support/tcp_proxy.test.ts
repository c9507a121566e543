import { expect, test } from "bun:test";
import { once } from "node:events";
import net from "node:net";
import { TcpProxy } from "./tcp_proxy.ts";
import { until } from "./until.ts";

test("the fault `half-open` resets one end of a connection and keeps the other end open", async () => {
  let accepted: net.Socket | undefined;
  const server = net.createServer((socket) => accepted = socket.on("error", () => {}).resume());
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    await using proxy = await TcpProxy.start((server.address() as net.AddressInfo).port);
    const client = net.connect(proxy.port, "127.0.0.1").on("error", () => {}).resume();
    await until("the server has accepted", () => accepted !== undefined);
    proxy.apply("half-open", 0, 60_000);
    await until("the server's end has closed", () => accepted?.destroyed === true);
    expect([client.destroyed, proxy.connections]).toEqual([false, 1]);
    client.destroy();
    await until("the proxy has forgotten the connection", () => proxy.connections === 0);
  } finally {
    server.close();
  }
});
