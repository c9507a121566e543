/** One address in front of Redis servers, as a provider's endpoint or a name in DNS is. */
import net from "node:net";

export interface RedisAddress extends AsyncDisposable {
  readonly url: string;
  readonly port: number;
  /** The URL of the server to which new connections lead. Open connections stay where they are. */
  target: string;
  /** How long the server's bytes take, in milliseconds. Those on their way are lost when the server closes. */
  delayMs: number;
  /** Gets each chunk from a client. If it returns true, the connection carries no more bytes, but stays open. */
  swallows(chunk: string): boolean;
}

export async function startRedisAddress(target: string): Promise<RedisAddress> {
  const sockets = new Set<net.Socket>();
  const server = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ port: Number(new URL(address.target).port), host: "127.0.0.1", noDelay: true });
    let isDeaf = false, sent: Promise<unknown> = Promise.resolve();
    for (const [one, other] of [[near, far], [far, near]] as const) {
      sockets.add(one);
      one.on("error", () => {}).on("close", () => {
        sockets.delete(one);
        other.destroy();
      });
    }
    near.on("data", (data) => {
      isDeaf ||= address.swallows(data.toString("latin1"));
      if (!isDeaf) far.write(data);
    });
    far.on("data", (data) => {
      const due = address.delayMs > 0 && new Promise((resolve) => setTimeout(resolve, address.delayMs));
      sent = Promise.all([sent, due]).then(() => isDeaf || near.destroyed || near.write(data));
    });
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as net.AddressInfo;
  const address: RedisAddress = {
    url: `redis://127.0.0.1:${port}`,
    port,
    target,
    delayMs: 0,
    swallows: () => false,
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
    },
  };
  return address;
}
