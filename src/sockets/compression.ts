/** What the option `compress` (`permessage-deflate`, RFC 7692) has in common on all runtimes. */

/** The lengths of the messages that are compressed. Shorter ones gain little, and longer ones would block the node. */
export const COMPRESSED_LENGTHS = { min: 256, max: 262_144 } as const;
/**
 * How many bytes may be inflated for a client that is over its rate limit. What the runtime has read cannot be held
 * back, and one read can inflate to hundreds of megabytes.
 */
export const INFLATED_SURPLUS_BYTES_MAX: number = 16 * 1_048_576;

export function isWorthCompressing({ length }: string | Uint8Array): boolean {
  return length >= COMPRESSED_LENGTHS.min && length <= COMPRESSED_LENGTHS.max;
}

/** Whether a handshake's `Sec-WebSocket-Extensions` allows the frames that all clients of a room share. */
export function allowsSharedFrames(extensions: string | undefined): boolean {
  return extensions?.includes("permessage-deflate") === true &&
    !/server_max_window_bits(?!="?15)/.test(extensions);
}
