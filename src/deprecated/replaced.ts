/** The names of earlier releases whose successors have another name or take other arguments. */
import * as transports from "../../transports/mod.ts";
import type { DrainOptions } from "../cluster/contract.ts";
import type { ClusterOptions } from "../create_public.ts";
import { FlotillaError } from "../lib/errors.ts";
import * as parts from "../parts.ts";
import type { HttpContext } from "../server/upgrade.ts";
import type { MemoryHub } from "../testing.ts";
import type { DeprecatedClusterOptions } from "../old_options.ts";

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

// The following values are today's, which translate the old arguments. Only these types still show those arguments.

/** @deprecated Import it from `flotilla/transports`. */
export const createTransport: (settings: TransportSettings, context: Context) => Transport =
  transports.createTransport;
/** @deprecated Import it from `flotilla/transports`. */
export const redisTransport = transports.redisTransport as (
  options: RedisTransportOptions,
  context: Context,
) => BrokerTransport;
/** @deprecated Import it from `flotilla/transports`. */
export const rabbitMqTransport = transports.rabbitMqTransport as (
  options: RabbitMqTransportOptions,
  context: Context,
) => BrokerTransport;
/** @deprecated Import it from `flotilla/transports`. */
export const hybridTransport = transports.hybridTransport as (
  options: HybridTransportOptions,
  context: Context,
) => BrokerTransport;
/** @deprecated Import it from `flotilla/transports`. */
export type BrokerTransport = transports.BrokerTransport;
/** @deprecated Import it from `flotilla/transports`. */
export const BrokerTransport = transports.BrokerTransport as new (
  brokers: transports.Brokers,
  options: BrokerOptions,
  context: Context,
) => BrokerTransport;
/** @deprecated Import it from `flotilla/parts`. */
export const resolveOptions = parts.resolveOptions as (
  options: ClusterOptions,
) => parts.ResolvedOptions & Insecure;
/** @deprecated Import it from `flotilla/parts`. */
export const servable: (
  cluster: parts.ClusterManager,
  transport: Transport,
  options: parts.ResolvedOptions & Insecure,
  address?: parts.OwnAddress,
) => parts.ServableCluster = parts.servable;
/** @deprecated Use `witnessNode(links, options)` of `flotilla/parts`. */
export const witnessNode = parts.witnessNode as
  & typeof parts.witnessNode
  & ((links: parts.ClusterLinks, transport: Transport, options: parts.ResolvedOptions) => parts.WitnessNode);

/** @deprecated Use `hub.transport(nodeId)`. */
export function memoryTransport(hub: MemoryHub, { nodeId, clock }: Context): Transport {
  return hub.transport(nodeId, clock);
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
