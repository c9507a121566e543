/** The names of earlier releases whose successors have another name or take other arguments. */
import * as transports from "../../transports/mod.ts";
import type { DrainOptions } from "../cluster/contract.ts";
import type { ClusterOptions as CurrentOptions } from "../cluster/options.ts";
import type { ClusterOptions } from "../create_public.ts";
import { FlotillaError } from "../lib/errors.ts";
import * as parts from "../parts.ts";
import { UNNAMED_WITNESS } from "../raft/options.ts";
import type { HttpContext } from "../server/upgrade.ts";
import type { MemoryHub } from "../testing.ts";
import {
  currentClusterOptions,
  type DeprecatedClusterOptions,
  trustingIds,
  withoutAllowInsecure,
} from "../old_options.ts";

type Insecure = Pick<DeprecatedClusterOptions, "allowInsecure">;
type Transport = transports.ClusterTransport;
type Context = transports.TransportContext;
/** The options of a broker transport, which had `allowInsecure` in the place of `dev`. */
type Earlier<Options> = Omit<Options, "dev"> & Insecure & { readonly dev?: boolean };

export type {
  /** @deprecated `cluster.stats()` lists the reasons for which a transport has dropped packets. */
  BrokerDrop,
} from "../../transports/brokers/transport.ts";
/** @deprecated Use `DrainOptions`. */
export type ShutdownOptions = DrainOptions;
/** @deprecated Use `HttpContext`. */
export type RouteContext = HttpContext;
/** @deprecated Use `TransportContext` of `flotilla/transports`. */
export type LinksContext = Context;
/** @deprecated Import it from `flotilla/transports`. */
export type TransportSettings = transports.TransportSettings & Insecure;
/** @deprecated Import it from `flotilla/transports`, where `admits` is required. */
export type SocketAcceptor =
  & Omit<transports.SocketAcceptor, "admits">
  & Partial<Pick<transports.SocketAcceptor, "admits">>;
/** @deprecated Import it from `flotilla/transports`. */
export type BrokerOptions = Earlier<transports.BrokerOptions>;
/** @deprecated Import it from `flotilla/transports`. */
export type RedisTransportOptions = Earlier<transports.RedisTransportOptions>;
/** @deprecated Import it from `flotilla/transports`. */
export type RabbitMqTransportOptions = Earlier<transports.RabbitMqTransportOptions>;
/** @deprecated Import it from `flotilla/transports`. */
export type HybridTransportOptions = Earlier<transports.HybridTransportOptions>;

function brokerOptions<Options extends BrokerOptions>(options: Options): Options & { readonly dev: boolean } {
  return { ...withoutAllowInsecure(options), dev: options.dev ?? false };
}

/** @deprecated Import it from `flotilla/transports`. */
export function createTransport(settings: TransportSettings, context: Context): Transport {
  return transports.createTransport(withoutAllowInsecure(settings), context);
}

/** @deprecated Import it from `flotilla/transports`. */
export function redisTransport(options: RedisTransportOptions, context: Context): transports.BrokerTransport {
  return transports.redisTransport(brokerOptions(options), context);
}

/** @deprecated Import it from `flotilla/transports`. */
export function rabbitMqTransport(
  options: RabbitMqTransportOptions,
  context: Context,
): transports.BrokerTransport {
  return transports.rabbitMqTransport(brokerOptions(options), context);
}

/** @deprecated Import it from `flotilla/transports`. */
export function hybridTransport(
  options: HybridTransportOptions,
  context: Context,
): transports.BrokerTransport {
  return transports.hybridTransport(brokerOptions(options), context);
}

/** @deprecated Import it from `flotilla/transports`. */
export type BrokerTransport = transports.BrokerTransport;
/** @deprecated Import it from `flotilla/transports`. */
// A proxy, unlike a subclass, keeps `instanceof` true for the transports that the functions above return.
export const BrokerTransport = new Proxy(transports.BrokerTransport, {
  construct: (current, [brokers, options, context], target) =>
    Reflect.construct(current, [brokers, brokerOptions(options), context], target),
}) as new (brokers: transports.Brokers, options: BrokerOptions, context: Context) => BrokerTransport;

/** @deprecated Use `hub.transport(nodeId)`. */
export function memoryTransport(hub: MemoryHub, { nodeId, clock }: Context): Transport {
  return hub.transport(nodeId, clock);
}

/** @deprecated Import it from `flotilla/parts`. */
export function resolveOptions(options: ClusterOptions): parts.ResolvedOptions & Insecure {
  const resolved = parts.resolveOptions(currentClusterOptions<CurrentOptions>(options));
  return Object.freeze({ ...resolved, allowInsecure: options.allowInsecure ?? false });
}

/** @deprecated Import it from `flotilla/parts`. */
export function servable(
  cluster: parts.ClusterManager,
  transport: Transport,
  options: parts.ResolvedOptions & Insecure,
  address?: parts.OwnAddress,
): parts.ServableCluster {
  return trustingIds(parts.servable(cluster, transport, options, address), options);
}

/** @deprecated Use `witnessNode(links, options)` of `flotilla/parts`. */
export function witnessNode(
  links: parts.ClusterLinks,
  _transport: Transport,
  options: parts.ResolvedOptions,
): parts.WitnessNode {
  links.greeting.capabilities.add(UNNAMED_WITNESS);
  return parts.witnessNode(links, options);
}

/** @deprecated Throws `unsupported`. Use `RecordTable` of `flotilla/parts`. */
export class WitnessStore {
  constructor(..._arguments: unknown[]) {
    throw new FlotillaError(
      "unsupported",
      "cannot create a WitnessStore: a witness now keeps its votes in a RecordTable of flotilla/parts; " +
        "pass openTable: () => new RecordTable() to WitnessNode, or call witnessNode()",
    );
  }

  static inMemory(..._arguments: unknown[]): WitnessStore {
    return new WitnessStore();
  }
}
