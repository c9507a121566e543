/**
 * Translates the options of earlier releases into today's, so that no other module has to handle them. If a
 * program gives both an old option and its successor, the successor applies. docs/upgrading.md lists them.
 */
import { FlotillaError } from "./lib/errors.ts";
import type { Logger } from "./lib/logger.ts";
import { checkObject, checkOptions, oneOf, whole } from "./lib/option_rules.ts";
import type { Secret } from "./lib/secret.ts";

/** The deprecated options of `createCluster()`. */
export interface DeprecatedClusterOptions {
  /**
   * Lets everybody who reaches the port or the broker join as a node. Without `authenticate`, clients can also
   * choose their id with `?id=`.
   *
   * @deprecated Use `dev` on one machine, and `secret` and `authenticate` everywhere else.
   */
  readonly allowInsecure?: boolean | undefined;
  /** @deprecated Use `clientBytesMax` with twice the value. Half of that limit is for streams. */
  readonly nodeStreamBytesMax?: number | undefined;
}

/** The deprecated options of `serve()` and `listen()`. */
export interface DeprecatedServerOptions {
  /** @deprecated Use `heartbeatTimeoutMs` with twice the value. */
  readonly pingIntervalMs?: number | undefined;
}

/** The deprecated options of `listen()` only. */
export interface DeprecatedListenOptions extends DeprecatedServerOptions {
  /** @deprecated Use `limits.messageBytes`. */
  readonly messageBytesMax?: number | undefined;
}

/** The secret of nodes that have `allowInsecure` and no `secret`. Everybody knows it, so everybody can join. */
const PUBLIC_SECRET = "allowInsecure: everybody may join";

/** Replaces `allowInsecure` in the options of a cluster or a transport. */
export function withoutAllowInsecure<Options extends { readonly secret?: Secret | undefined }>(
  options: Options & Pick<DeprecatedClusterOptions, "allowInsecure">,
): Options {
  checkObject(options);
  const { allowInsecure, ...rest } = options;
  checkOptions<Pick<DeprecatedClusterOptions, "allowInsecure">>({ allowInsecure }, {
    allowInsecure: [oneOf(true, false), "true or false"],
  });
  return (allowInsecure ? { ...rest, secret: options.secret ?? PUBLIC_SECRET } : rest) as Options;
}

/** Lets the clients of a node with `allowInsecure` choose their ids. */
export function trustingIds<Cluster extends { readonly serving: { readonly logger: Logger } }>(
  cluster: Cluster,
  { allowInsecure }: DeprecatedClusterOptions,
): Cluster {
  if (!allowInsecure) return cluster;
  Object.assign(cluster.serving, { trustsIds: true });
  cluster.serving.logger.warn(
    "allowInsecure trusts everybody who reaches this node: use secret and authenticate, or dev",
  );
  return cluster;
}

interface ClusterSuccessors {
  readonly nodeId?: string | undefined;
  readonly secret?: Secret | undefined;
  readonly seal?: string | undefined;
  readonly clientBytesMax?: number | undefined;
  readonly witness?: string | undefined;
}

/** Replaces the deprecated options of `createCluster()`. Throws `invalid-option` if one of them is invalid. */
export function currentClusterOptions<Options extends ClusterSuccessors>(
  options: Omit<Options, "witness"> & Omit<ClusterSuccessors, "witness"> & DeprecatedClusterOptions & {
    readonly witness?: string | boolean | undefined;
  },
): Options {
  const { nodeStreamBytesMax, witness, ...rest } = withoutAllowInsecure(options);
  checkOptions<Pick<DeprecatedClusterOptions, "nodeStreamBytesMax">>({ nodeStreamBytesMax }, {
    nodeStreamBytesMax: [whole(131_072, Number.MAX_SAFE_INTEGER), "bytes from 131072"],
  });
  if (witness === true && options.nodeId === undefined) {
    throw new FlotillaError("invalid-option", "a node with witness: true needs a nodeId");
  }
  const current: ClusterSuccessors = {
    ...rest,
    nodeId: options.nodeId,
    witness: witness === true ? options.nodeId : witness === false ? undefined : witness,
    clientBytesMax: options.clientBytesMax ??
      (nodeStreamBytesMax && Math.min(2 * nodeStreamBytesMax, Number.MAX_SAFE_INTEGER)),
    // Only `dev` allows "never" today. Encrypting more than was asked for changes nothing for the application.
    seal: options.allowInsecure && options.seal === "never" ? "auto" : options.seal,
  };
  return current as Options;
}

/** Replaces the deprecated options of `serve()`. Throws `invalid-option` if one of them is invalid. */
export function currentServerOptions<Options extends { readonly heartbeatTimeoutMs?: number | undefined }>(
  options: Options & DeprecatedServerOptions,
): Omit<Options, keyof DeprecatedServerOptions> {
  checkObject(options);
  const { pingIntervalMs, ...rest } = options;
  checkOptions<DeprecatedServerOptions>({ pingIntervalMs }, {
    pingIntervalMs: [whole(500, 480_000), "a whole number from 500 to 480000"],
  });
  // A silent client was pinged after one interval, and closed after another.
  const heartbeatTimeoutMs = options.heartbeatTimeoutMs ?? (pingIntervalMs && 2 * pingIntervalMs);
  return { ...rest, heartbeatTimeoutMs };
}

/** Replaces the deprecated options of `listen()`. Throws `invalid-option` if one of them is invalid. */
export function currentListenOptions<
  Options extends { readonly heartbeatTimeoutMs?: number | undefined; readonly limits?: object | undefined },
>(options: Options & DeprecatedListenOptions): Omit<Options, keyof DeprecatedListenOptions> {
  const { messageBytesMax, ...rest } = currentServerOptions(options) as Options & DeprecatedListenOptions;
  checkOptions<Pick<DeprecatedListenOptions, "messageBytesMax">>({ messageBytesMax }, {
    messageBytesMax: [whole(1, 67_108_864), "a whole number from 1 to 67108864"],
  });
  const limits = messageBytesMax ? { messageBytes: messageBytesMax, ...options.limits } : options.limits;
  return { ...rest, limits } as Options;
}
