/**
 * The interface of the implementations that the benchmark compares (the contenders). One server process (the
 * sender) sends messages to the clients of a second server process (the owner). For each message, the sender
 * learns whether it was delivered.
 */

export interface Owner {
  /** The URL to which the sender connects. */
  readonly peerUrl: string;
  /** The URL to which clients connect. */
  readonly clientUrl: string;
  stop(): Promise<void>;
}

export interface Sender {
  /** Sends a message. Resolves when the message is reported as delivered. Rejects if it is not delivered. */
  send(connectionId: string, payload: Uint8Array<ArrayBuffer>): Promise<void>;
  /**
   * Sends a stream of `bytes` bytes in chunks of 64 KiB. Resolves when all of it is delivered. Contenders
   * without streams do not have this method.
   */
  stream?(connectionId: string, bytes: number): Promise<void>;
  /**
   * Returns how many packets and bytes were sent over the network so far. Contenders that cannot count them do
   * not have this method.
   */
  sent?(): { readonly packets: number; readonly bytes: number };
  stop(): Promise<void>;
}

export interface Contender {
  /** Starts the owner: the process to which the clients connect. */
  own(setup: Setup): Promise<Owner>;
  /** Starts the process that sends the messages. The clients in `connectionIds` are already connected. */
  sendTo(peerUrl: string, connectionIds: readonly string[], setup: Setup): Promise<Sender>;
  /** Connects one client, which calls `received` for each message. */
  connect(
    clientUrl: string,
    connectionId: string,
    received: (payload: Uint8Array) => void,
  ): Promise<{ close(): void }>;
}

/** The brokers that the benchmark has started. */
export interface Setup {
  /** The URL of Redis, or null if Redis is not installed. */
  readonly redisUrl: string | null;
  /**
   * The URLs of Redis's HTTP gateway, of RabbitMQ, and of RabbitMQ's WebSocket gateway. Only set in the
   * benchmark `brokers`.
   */
  readonly redisHttpUrl?: string;
  readonly rabbitMqUrl?: string;
  readonly rabbitMqRelayUrl?: string;
}

/** Returns the connectionIds of `count` clients. */
export function connectionIdsOf(count: number): string[] {
  return Array.from({ length: count }, (_, index) => `connection-${index}`);
}

/** What the sender measures while it sends as fast as possible. */
export interface ThroughputRun {
  /** How many messages were reported as delivered. */
  readonly messages: number;
  readonly ms: number;
  /** The processor time that the sender used. */
  readonly cpuMs: number;
}

/** The sender's measurements from a run that sends messages at a fixed rate. */
export interface PacedRun {
  readonly messages: number;
  /** The time from calling `send()` until delivery is acknowledged. */
  readonly answerMsP50: number;
  readonly answerMsP99: number;
}

/** The clients' measurements. */
export interface Reception {
  readonly messages: number;
  /** The median time from the `send()` call until the client receives the message, in ms. */
  readonly arrivalMsP50: number;
  readonly arrivalMsP99: number;
}
