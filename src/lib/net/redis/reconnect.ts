/** Opens a connection again whenever it is lost. */
import type { Backoff } from "../../backoff.ts";
import type { Clock } from "../../clock.ts";
import { reasonOf } from "../../errors.ts";
import { onAbort } from "../../on_abort.ts";
import { childOf } from "../first_success.ts";
import { CONNECT_MS_MAX } from "./redis.ts";

/** One attempt to connect, and the connection that results. */
export interface Attempt {
  /** Aborts when the attempt has failed or the connection has ended. */
  readonly signal: AbortSignal;
  /** Ends the connection, so that another one is opened. Reports the `failure` if there is one. */
  end(failure?: string): void;
}

export interface ReconnectOptions<Connection> {
  readonly clock: Clock;
  readonly backoff: Backoff;
  /** Closes the connection for good. */
  readonly signal: AbortSignal;
  open(attempt: Attempt): Promise<Connection>;
  opened(connection: Connection, attempt: Attempt): void;
  /** Called at most once for each attempt. */
  failed(reason: string): void;
}

export function keepConnected<Connection>(options: ReconnectOptions<Connection>): void {
  const { clock, backoff, signal, open, opened, failed } = options;
  if (signal.aborted) return;
  const life = childOf(signal);
  const end = (failure?: string): void => {
    if (life.signal.aborted) return;
    life.abort();
    if (failure !== undefined) failed(failure);
    const retry = clock.timer(backoff.next(), () => {
      forget();
      keepConnected(options);
    });
    const forget = onAbort(signal, () => retry.cancel());
  };
  const attempt = { signal: life.signal, end };
  const late = clock.timer(CONNECT_MS_MAX, () => end(`no answer within ${CONNECT_MS_MAX} ms`));
  onAbort(life.signal, () => late.cancel());
  open(attempt).then((connection) => {
    if (life.signal.aborted) return;
    late.cancel();
    backoff.reset();
    opened(connection, attempt);
  }, (thrown) => end(reasonOf(thrown)));
}
