/** Where a node listens, and the URLs that follow from that. */
import type { ClusterTransport, SocketAcceptor } from "../peers/transport.ts";
import type { NodeStatuses } from "./node_status.ts";
import { hostInUrl, type ResolvedOptions } from "./options.ts";

export class Endpoint {
  /** The transport, if it accepts the sockets of other nodes (`GET <channelName>`). Null if they use a broker. */
  acceptor: SocketAcceptor | null = null;
  #address: OwnAddress;
  readonly #statuses: NodeStatuses;
  readonly #options: ResolvedOptions;

  constructor(statuses: NodeStatuses, options: ResolvedOptions) {
    this.#address = new OwnAddress(options);
    this.#statuses = statuses;
    this.#options = options;
  }

  /** Where other nodes connect to this one. Undefined if they use a broker, and until the node listens. */
  get nodeUrl(): string | undefined {
    return this.acceptor === null ? undefined : this.#address.url;
  }

  /** `address` is the one that `transport` advertises. */
  use(transport: ClusterTransport, address: OwnAddress): void {
    this.acceptor = isAcceptor(transport) ? transport : null;
    this.#address = address;
  }

  /**
   * Must be called once a server listens on `port`. `usesTls` says whether clients must use `wss:`. If other nodes
   * connect at a separate port, `forNodes` describes that port.
   */
  listening(
    port: number,
    usesTls: boolean = false,
    forNodes: { port: number; usesTls: boolean } = { port, usesTls },
  ): void {
    const address = this.#address;
    // If the option `nodePort` is 0 or equals the client port, advertises the port on which this node
    // listens for peers. Any other `nodePort` is advertised unchanged, because it may be a proxy's port.
    if (address.port === 0 || address.port === port) address.port = forNodes.port;
    // A node may be attached to several servers, of which only some use TLS.
    if (address.port === forNodes.port) address.usesTls = forNodes.usesTls;
    else address.usesTls ??= forNodes.usesTls;
    this.acceptor?.listening?.();
    if (this.#options.publicUrl === null || this.#statuses.own.publicUrl !== null) return;
    const url = port === forNodes.port ? address.url : address.at(port, usesTls);
    this.#statuses.announceUrl(url ?? null, true);
  }
}

/**
 * The URL at which other nodes reach this one. If `nodePort` is 0, the port is unknown until the node
 * listens.
 */
export class OwnAddress {
  readonly #host: string;
  readonly #given: string | undefined;
  port: number;
  /** Undefined until the node listens. */
  usesTls: boolean | undefined;

  constructor(
    { nodeAddress, nodePort, nodeUrl }: Pick<ResolvedOptions, "nodeAddress" | "nodePort" | "nodeUrl">,
  ) {
    this.#host = hostInUrl(nodeAddress);
    this.#given = nodeUrl;
    this.port = nodePort;
  }

  /**
   * The option `nodeUrl` if it is set, otherwise `ws://host:port` or `wss://host:port`. Undefined while the
   * port is unknown.
   */
  get url(): string | undefined {
    if (this.#given !== undefined) return this.#given;
    return this.port === 0 ? undefined : this.at(this.port, this.usesTls ?? false);
  }

  /** Returns the URL of this node with the given port. */
  at(port: number, usesTls: boolean): string {
    return `${usesTls ? "wss" : "ws"}://${this.#host}:${port}`;
  }
}

function isAcceptor(transport: ClusterTransport): transport is ClusterTransport & SocketAcceptor {
  return "accept" in transport && typeof transport.accept === "function";
}
