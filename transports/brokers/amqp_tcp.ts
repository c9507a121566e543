/** Carries AMQP's bytes over TCP or TLS. */
import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import type { BrokerTls } from "../../src/lib/net/broker_tls.ts";
import { prepareBrokerTls } from "../../src/lib/net/broker_tls_node.ts";
import type { Pipe, PipeEvents } from "./amqp_pipe.ts";

export interface TcpEnd {
  readonly host: string;
  readonly port: number;
  /** Undefined for a connection without TLS. */
  readonly tls?: BrokerTls | undefined;
}

/** Opens a TCP or TLS connection to the broker. Rejects if the attempt fails or `signal` aborts. */
export async function openTcpPipe(
  { host, port, tls }: TcpEnd,
  events: PipeEvents,
  signal: AbortSignal,
): Promise<Pipe> {
  const prepared = tls ? await prepareBrokerTls(host, port, tls, signal) : {};
  return await new Promise((resolve, reject) => {
    if (signal.aborted) return reject(signal.reason);
    const socket = tls ? connectTls({ host, port, ...prepared }) : connect({ host, port });
    // With Nagle's algorithm, a small write would wait up to 40 ms for the acknowledgement of the previous
    // one.
    socket.setNoDelay(true);
    let corked = false;
    const uncork = (): void => {
      corked = false;
      socket.uncork();
    };
    const pipe: Pipe = {
      send(bytes) {
        // Coalesces consecutive sends into a single write, which a microtask flushes.
        if (!corked) {
          corked = true;
          socket.cork();
          queueMicrotask(uncork);
        }
        return new Promise((sent) => void socket.write(bytes, () => sent()));
      },
      close: () => void socket.destroy(),
    };
    signal.addEventListener("abort", () => {
      pipe.close();
      reject(signal.reason);
    }, { once: true });
    let reason = "the connection was closed";
    socket.on(tls ? "secureConnect" : "connect", () => resolve(pipe));
    socket.on("data", (bytes: Uint8Array) => events.data(bytes));
    socket.on("end", pipe.close);
    socket.on("error", (error) => {
      reason = error.message;
      reject(error);
    });
    socket.on("close", () => events.closed(reason));
  });
}
