import type { BrokerTls } from "../src/lib/net/broker_tls.ts";
import { FlotillaError, shown } from "../src/lib/errors.ts";
import { silentLogger } from "../src/lib/logger.ts";
import type { Secret } from "../src/lib/secret.ts";
import type { TlsFiles } from "../src/lib/net/tls_files.ts";
import {
  type ClusterTransport,
  TRANSPORT_NAMES,
  type TransportContext,
  type TransportName,
} from "../src/peers/transport.ts";
import { redisRemedy } from "../src/lib/net/redis/redis.ts";
import type { Broker } from "./brokers/contract.ts";
import { type BrokerOptions, BrokerTransport } from "./brokers/transport.ts";
import { hybridTransport } from "./brokers/hybrid.ts";
import { parseNodeList } from "./node_list.ts";
import { rabbitMqTransport } from "./brokers/rabbitmq.ts";
import { redisBroker, redisTransport } from "./brokers/redis.ts";
import { WsTransport } from "./ws.ts";

/** The options that select and configure a transport. */
export interface TransportSettings {
  readonly transportType: TransportName | ClusterTransport;
  readonly nodes: readonly string[];
  /** For `ws` only; see `WsTransportOptions.isListed`. Default: whether `nodes` has an entry. */
  readonly isListed?: boolean;
  readonly channelName: string;
  /** The secret of the cluster, if it has one. */
  readonly secret?: Secret | undefined;
  /** The name of the cluster. Only broker transports use it; see `BrokerOptions`. */
  readonly clusterName?: string;
  readonly dev?: boolean;
  /** The URLs of the brokers that the transport uses. */
  readonly redisConnectionString?: string | undefined;
  readonly rabbitMQConnectionString?: string | undefined;
  /** If the URL of Redis comes from this option, remedies name it. With `ws`, detours lead through this Redis. */
  readonly engine?: string | undefined;
  readonly guest?: boolean | undefined;
  /** How to verify these brokers over TLS. */
  readonly redisTls?: BrokerTls | undefined;
  readonly rabbitMQTls?: BrokerTls | undefined;
  /** For `ws` only; see `WsTransportOptions.tls`. */
  readonly nodeTls?: TlsFiles | undefined;
  /**
   * Returns the address (`ws://host:port`) at which peers can dial this node, or undefined if not yet known.
   */
  readonly advertise?: () => string | undefined;
}

/**
 * Creates the transport that `transportType` names, or returns `transportType` itself if it is a transport.
 *
 * @throws FlotillaError `invalid-option` for an unknown name, an invalid entry of `nodes` or an invalid or
 * missing connection string, and for a broker without a secret (unless `dev` is set).
 */
export function createTransport(settings: TransportSettings, context: TransportContext): ClusterTransport {
  const { transportType, channelName, redisTls, rabbitMQTls: rabbitMqTls, advertise = () => undefined } =
    settings;
  switch (transportType) {
    case "ws": {
      const nodes = parseNodeList(settings.nodes, {
        self: context.nodeId,
        addressRequired: true,
        channelName,
      });
      const { secret, nodeTls: tls } = settings;
      const isListed = settings.isListed ?? (settings.nodes?.length ?? 0) > 0;
      const broker = brokerForDetours(settings, context);
      return new WsTransport({ nodes, isListed, channelName, advertise, secret, tls, broker }, context);
    }
    case "redis": {
      const options = { ...brokerOptions(settings, context), url: redisUrl(settings), tls: redisTls };
      if (options.url !== settings.engine) return redisTransport(options, context);
      const broker: Broker = {
        ...redisBroker(options.url, redisTls),
        remedyFor: (reason) => redisRemedy(reason, "engine"),
      };
      return new BrokerTransport({ name: "redis", discovers: broker, carries: broker }, options, context);
    }
    case "rabbitmq":
      return rabbitMqTransport({
        ...brokerOptions(settings, context),
        url: rabbitMqUrl(settings),
        tls: rabbitMqTls,
      }, context);
    case "hybrid": {
      const urls = { redisUrl: redisUrl(settings), rabbitMqUrl: rabbitMqUrl(settings) };
      return hybridTransport(
        { ...brokerOptions(settings, context), ...urls, redisTls, rabbitMqTls },
        context,
      );
    }
    default:
      if (typeof transportType !== "string") return transportType;
      throw new FlotillaError(
        "invalid-option",
        `transportType must be one of ${TRANSPORT_NAMES.join(", ")} or a transport, not ${
          shown(transportType)
        }`,
      );
  }
}

/**
 * Returns the transport through the Redis of `engine` that direct links fall back on. It has channels of its own, and
 * logs nothing, because the store reports the faults of that Redis.
 */
function brokerForDetours(
  settings: TransportSettings,
  context: TransportContext,
): ClusterTransport | undefined {
  const { engine: url, clusterName = "", secret, dev = false, guest = false, redisTls: tls } = settings;
  if (url === undefined || guest || (!secret && !dev)) return undefined;
  const options = { url, tls, clusterName: `${clusterName}\0detours`, secret, dev };
  return redisTransport(options, { ...context, logger: silentLogger });
}

/**
 * Returns the options for a broker transport. Throws `invalid-option` if an entry of `nodes` has no nodeId.
 * An address alone is useless, because nodes that use a broker do not dial each other.
 */
function brokerOptions(settings: TransportSettings, { nodeId: self }: TransportContext): BrokerOptions {
  const { nodes, clusterName, secret, dev = false } = settings;
  for (const { nodeId, url } of parseNodeList(nodes, { self, addressRequired: false })) {
    if (nodeId !== undefined) continue;
    throw new FlotillaError(
      "invalid-option",
      `nodes: entry ${shown(url)}: with a broker, write a nodeId instead of an address`,
    );
  }
  return { clusterName: needed(clusterName, "clusterName"), secret, dev };
}

function redisUrl({ redisConnectionString }: TransportSettings): string {
  return needed(redisConnectionString, "redisConnectionString");
}

function rabbitMqUrl({ rabbitMQConnectionString }: TransportSettings): string {
  return needed(rabbitMQConnectionString, "rabbitMQConnectionString");
}

function needed(value: string | undefined, name: string): string {
  if (value !== undefined) return value;
  throw new FlotillaError("invalid-option", `${name} must be given for this transport`);
}
