/** One address in front of Redis servers, as a provider's endpoint or a name in DNS is. */
import net from "node:net";

export interface RedisAddress extends AsyncDisposable {
  readonly url: string;
  readonly port: number;
  /** The URL of the server to which new connections lead. Open connections stay where they are. */
  target: string;
  /** How long the server's bytes take, in milliseconds. Those on their way are lost when the server closes. */
  delayMs: number;
  /** While true, what the server sends is dropped. */
  isDropping: boolean;
  /** Gets each chunk from a client. If it returns true, that connection's bytes wait for `release()`. */
  holds(chunk: string): boolean;
  release(): void;
}

export async function startRedisAddress(target: string): Promise<RedisAddress> {
  const sockets = new Set<net.Socket>(), held = new Map<net.Socket, Uint8Array[]>();
  const server = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ port: Number(new URL(address.target).port), host: "127.0.0.1", noDelay: true });
    let sent: Promise<unknown> = Promise.resolve();
    for (const [one, other] of [[near, far], [far, near]] as const) {
      sockets.add(one);
      one.on("error", () => {}).on("close", () => {
        sockets.delete(one);
        other.destroy();
      });
    }
    near.on("data", (data) => {
      if (!held.has(far) && address.holds(data.toString("latin1"))) held.set(far, []);
      if (held.get(far)?.push(data) === undefined) far.write(data);
    });
    far.on("data", (data) => {
      if (address.isDropping) return;
      const due = address.delayMs > 0 && new Promise((resolve) => setTimeout(resolve, address.delayMs));
      sent = Promise.all([sent, due]).then(() => near.destroyed || near.write(data));
    });
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as net.AddressInfo;
  const address: RedisAddress = {
    url: `redis://127.0.0.1:${port}`,
    port,
    target,
    delayMs: 0,
    isDropping: false,
    holds: () => false,
    release() {
      address.holds = () => false;
      for (const [far, chunks] of held) for (const chunk of chunks) far.write(chunk);
      held.clear();
    },
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
    },
  };
  return address;
}
