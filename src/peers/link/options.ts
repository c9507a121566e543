import { given } from "../../lib/given.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { checkOptions, oneOf, type OptionRules, text, whole } from "../../lib/option_rules.ts";
import { type Secret, SECRET_RULE } from "../../lib/secret.ts";

export interface LinkOptions {
  /** Nodes connect only to nodes with the same cluster name. */
  readonly clusterName: string;
  /** The secret that all nodes of the cluster share. Undefined if there is none. */
  readonly secret: Secret | undefined;
  /**
   * When to encrypt packets. The default, `auto`, encrypts them unless the connection uses TLS or stays on
   * one machine (see `Path.private`).
   */
  readonly seal: "auto" | "always" | "never";
  /** A peer is pinged after this many ms of silence. Default 1,000. */
  readonly pingIntervalMs: number;
  /** A session ends after this many ms of silence. Default 5,000. */
  readonly peerTimeoutMs: number;
  /**
   * How many bytes a peer may have in flight to this node on each bulk lane. Default 2 MiB. On a lossy
   * transport, this window shrinks as more peers connect, but is always at least 64 KiB.
   */
  readonly laneWindowBytes: number;
  /**
   * `send()` returns `full` while at least this many bytes are queued on a bulk lane. So the queue can exceed
   * the limit by one frame. Default 4 MiB.
   */
  readonly laneQueueBytes: number;
  /** The maximum frame size that this node sends and accepts, in bytes. Default 32 MiB. */
  readonly frameBytesMax: number;
}

export const LINK_DEFAULTS: Omit<LinkOptions, "clusterName" | "secret"> = {
  seal: "auto",
  pingIntervalMs: 1_000,
  peerTimeoutMs: 5_000,
  laneWindowBytes: 2 * 1_048_576,
  laneQueueBytes: 4 * 1_048_576,
  frameBytesMax: 32 * 1_048_576,
};

/** The upper limit of the size options. The protocol encodes lengths and window sizes in 32 bits. */
const BYTES_MAX = 0xffff_ffff;
const milliseconds = [whole(1, TIMER_MS_MAX), "milliseconds above 0"] as const;
const bytes = [whole(1, BYTES_MAX), `bytes from 1 to ${BYTES_MAX}`] as const;

const RULES: OptionRules<LinkOptions> = {
  clusterName: [text, "a name"],
  secret: SECRET_RULE,
  seal: [oneOf("auto", "always", "never"), "auto, always or never"],
  pingIntervalMs: milliseconds,
  peerTimeoutMs: milliseconds,
  laneWindowBytes: bytes,
  laneQueueBytes: bytes,
  frameBytesMax: bytes,
};

/**
 * Checks the options and applies the defaults.
 *
 * @throws FlotillaError `invalid-option`
 */
export function resolveLinkOptions(
  options: Partial<LinkOptions> & Pick<LinkOptions, "clusterName">,
): LinkOptions {
  checkOptions<LinkOptions>(options, RULES, ["secret"]);
  return { ...LINK_DEFAULTS, secret: undefined, clusterName: options.clusterName, ...given(options) };
}
