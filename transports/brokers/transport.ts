/**
 * The transport logic that all kinds of broker share. Each node subscribes to a channel of its own and to one
 * for discovery, and publishes packets on the channels of other nodes.
 *
 * Nodes find each other without a list: a node introduces itself on the discovery channel when it connects,
 * and the others introduce themselves in return. A node that receives a packet from an unknown address asks
 * for an introduction. Introductions are encrypted with a key of the cluster, so outsiders can neither read
 * nor forge them. The header of a packet names its sender, but only the links verify this.
 *
 * On a Redis database other than 0, nodes use channels and keys that are derived with its number. They also keep the
 * common channels, but only for nodes of releases that ignore databases.
 */
import { type Bytes, concatBytes, equalBytes } from "../../src/lib/bytes.ts";
import { FlotillaError } from "../../src/lib/errors.ts";
import { type Secret, secretsOf } from "../../src/lib/secret.ts";
import { asWarning, type Warning } from "../../src/lib/warning.ts";
import type {
  ClusterTransport,
  TransportContext,
  TransportFeature,
  TransportSink,
} from "../../src/peers/transport.ts";
import { checkPacketSize } from "../packet_size.ts";
import { type Broker, MESSAGE_OVERHEAD_BYTES_MAX } from "./contract.ts";
import {
  ADDRESS_BYTES,
  BrokerKeys,
  channelOf,
  HEADER_BYTES,
  headerOf,
  INSTANCE_BYTES,
  type Introduction,
  KIND,
} from "./keys.ts";
import { BrokerPeers } from "./peers.ts";
import { PersistentConnection, type SendFailure } from "./persistent_connection.ts";
import { RateLimitByKey } from "./rate_limit.ts";
import { Strangers } from "./strangers.ts";

/**
 * The maximum number of introductions (messages in which other nodes announce themselves) that a node
 * decrypts per second. Without a limit, outsiders could exhaust the CPU by replaying recorded introductions.
 */
const DECRYPTIONS_PER_SECOND_MAX = 1_024;
/**
 * How many nodes per second get a reply to their introductions. Each node gets at most
 * `ANSWERS_EACH_MAX` replies per second.
 */
const ANSWERED_PER_SECOND_MAX = 256;
const ANSWERS_EACH_MAX = 4;
/** How long this node waits for answers after it first announces itself through the broker. */
const DISCOVERY_MS_MAX = 500;
/**
 * The margin for late answers during discovery. If the first peer answers after t ms, this node waits at most
 * another t + `DISCOVERY_MS_MORE` ms for the other peers. That is enough because all peers answer at about
 * the same time. A peer that is still discovering does not count, because it cannot name the busy nodes.
 */
const DISCOVERY_MS_MORE = 20;

/** Why a message was dropped. `BrokerTransport.counters` counts each reason. */
export type BrokerDrop =
  | SendFailure
  /** A packet for a node that has not introduced itself. */
  | "unknown-peer"
  /** A packet from an address whose node has not introduced itself. */
  | "unknown-sender"
  | "malformed"
  | "too-large"
  /** An introduction (a node's discovery message) that was not encrypted with this cluster's key. */
  | "forged"
  /** An introduction that was dropped unread, because the node had reached `DECRYPTIONS_PER_SECOND_MAX`. */
  | "flood"
  /** A message from another process that uses this node's nodeId. */
  | "own-id"
  /** A message from a node that uses another database of Redis. */
  | "other-database";

export interface BrokerOptions {
  /** Nodes find only nodes with the same `clusterName` and `secret`. */
  readonly clusterName: string;
  /** The secret of the cluster. It may be undefined only with `dev`. */
  readonly secret: Secret | undefined;
  /** Allows a cluster without a secret. Anyone who can use the broker can then join the cluster. */
  readonly dev: boolean;
}

/**
 * The brokers that a transport uses for discovery and for messages to single nodes. If one `Broker` object
 * has both roles, the transport opens a single connection.
 */
export interface Brokers {
  /** The transport's name, for logs and stats. */
  readonly name: string;
  /** The broker through which nodes find each other. May be the same broker as `carries`. */
  readonly discovers: Broker;
  /** The broker for messages addressed to a single node. */
  readonly carries: Broker;
}

/** Values that the transport derives from a secret when it starts. */
interface Identity {
  /** Whether these values are derived with the number of the database. Never true for database 0. */
  readonly isInDatabase: boolean;
  readonly keys: BrokerKeys;
  readonly address: Bytes;
  readonly ownChannel: string;
  readonly discoveryChannel: string;
  /** The header of this node's packets. */
  readonly packetHeader: Bytes;
  /**
   * The encrypted messages with which this node introduces itself to other nodes. Only `question` asks them
   * to introduce themselves in return. `finalAnswer` replies to a question once discovery has ended.
   */
  readonly question: Bytes;
  readonly answer: Bytes;
  readonly finalAnswer: Bytes;
}

export class BrokerTransport implements ClusterTransport {
  readonly name: string;
  readonly features: ReadonlySet<TransportFeature>;
  readonly packetBytesMax: number;
  readonly #brokers: Brokers;
  readonly #options: BrokerOptions;
  readonly #context: TransportContext;
  readonly #instance: Bytes;
  readonly #database: number;
  readonly #peers = new BrokerPeers();
  readonly #dropped: Record<BrokerDrop, number> = {
    "disconnected": 0,
    "queue-full": 0,
    "refused": 0,
    "unknown-peer": 0,
    "unknown-sender": 0,
    "malformed": 0,
    "too-large": 0,
    "forged": 0,
    "flood": 0,
    "own-id": 0,
    "other-database": 0,
  };
  readonly #answerLimit = new RateLimitByKey(ANSWERED_PER_SECOND_MAX, ANSWERS_EACH_MAX);
  readonly #decryptionLimit = new RateLimitByKey(1, DECRYPTIONS_PER_SECOND_MAX);
  /** By sender: resolves when the sender's latest introduction has been decrypted and handled. */
  readonly #introducing = new Map<string, Promise<void>>();
  /**
   * The last broadcast packet and its encrypted form for each of `#speakers`. If the link layer broadcasts the same
   * packet again, the encrypted forms are reused.
   */
  #lastBroadcast: { readonly packet: Bytes; readonly messages: Promise<readonly Bytes[]> } | undefined;
  /**
   * This node's keys, address and broker channels: one set for each secret that the node accepts, and on a database
   * other than 0 a second one for each. Empty until the node starts.
   */
  #identities: readonly Identity[] = [];
  /** The identities for outgoing messages: the common one of the first secret, and that of the database, if any. */
  #speakers: readonly Identity[] = [];
  #strangers: Strangers | undefined;
  #carrying: PersistentConnection | undefined;
  /** The connection for the discovery channel. With a single broker, the same object as `#carrying`. */
  #discovering: PersistentConnection | undefined;
  /** Undefined before the start, and once this node is about to stop. It then introduces itself to nobody. */
  #sink: TransportSink | undefined;
  #state: "new" | "running" | "stopped" = "new";
  #ownIdLogged = false;
  /**
   * When this node first announced itself to other nodes through the broker, in `Clock.now()` milliseconds.
   */
  #introducedAt: number | undefined;
  /**
   * The time at which discovery ends. By then, all running nodes should have answered this node's first
   * announcement.
   */
  #discoveredAt = Infinity;

  /** @throws FlotillaError `invalid-option` if neither `secret` nor `dev` is set. */
  constructor(brokers: Brokers, options: BrokerOptions, context: TransportContext) {
    if (!options.secret && !options.dev) {
      throw new FlotillaError(
        "invalid-option",
        `the ${brokers.name} transport needs a secret, or the option dev on a development machine`,
      );
    }
    this.name = brokers.name;
    this.features = new Set(brokers.carries.isMetered === true ? ["metered"] : []);
    this.packetBytesMax = Math.min(brokers.discovers.packetBytesMax, brokers.carries.packetBytesMax);
    this.#brokers = brokers;
    this.#options = options;
    this.#context = context;
    this.#database = brokers.discovers.database ?? 0;
    this.#instance = context.random.bytes(INSTANCE_BYTES);
  }

  async start(sink: TransportSink): Promise<void> {
    if (this.#state !== "new") {
      throw new FlotillaError(
        "not-running",
        `cannot start the ${this.name} transport of ${this.#context.nodeId} again: create a new one`,
      );
    }
    this.#state = "running";
    const { discovers, carries } = this.#brokers;
    // `load()` rejects when an npm package is missing. Later failures to connect are only logged, and
    // retried.
    await Promise.all([discovers.load(), carries.load()]);
    const secrets = secretsOf(this.#options.secret);
    const families = await Promise.all(
      (this.#database === 0 ? [false] : [false, true]).map((isInDatabase) =>
        Promise.all(secrets.map((secret) => this.#derive(secret, isInDatabase)))
      ),
    );
    const strangers = this.#strangers = await Strangers.derive(
      this.#options.clusterName,
      secrets,
      this.#context,
    );
    if (!this.#runs) return;
    const identities = this.#identities = families.flat();
    this.#speakers = families.map(([first]) => first as Identity);
    this.#sink = sink;
    const ownChannels = identities.map(({ ownChannel }) => ownChannel);
    const discoveryChannels = [
      ...identities.map(({ discoveryChannel }) => discoveryChannel),
      strangers.lobby,
    ];
    if (discovers === carries) {
      this.#carrying = this.#discovering = this.#connectionTo(carries, [
        ...ownChannels,
        ...discoveryChannels,
      ]);
    } else {
      this.#carrying = this.#connectionTo(carries, ownChannels);
      this.#discovering = this.#connectionTo(discovers, discoveryChannels);
    }
    for (const connection of this.#connections) connection.start();
  }

  prepareStop(): void {
    this.#sink = undefined;
  }

  async stop(): Promise<void> {
    this.#state = "stopped";
    this.#sink = undefined;
    await Promise.all([...this.#connections].map((connection) => connection.stop()));
  }

  send(nodeId: string, packet: Bytes): void {
    checkPacketSize(packet, this.packetBytesMax, nodeId);
    if (this.#speakers.length === 0 || !this.#runs) return;
    const channel = this.#peers.channelOf(nodeId);
    if (channel === undefined) return this.#drop("unknown-peer");
    const { packetHeader } = this.#speaker(this.#peers.isInDatabase(nodeId));
    this.#carrying?.publish(channel, concatBytes(packetHeader, packet));
  }

  broadcast(packet: Bytes): void {
    checkPacketSize(packet, this.packetBytesMax);
    const speakers = this.#speakers;
    if (speakers.length === 0 || !this.#runs) return;
    if (this.#lastBroadcast === undefined || !equalBytes(this.#lastBroadcast.packet, packet)) {
      const messages = Promise.all(
        speakers.map(({ keys, address }) => this.#introduction(keys, address, { packet })),
      );
      this.#lastBroadcast = { packet, messages };
    }
    void this.#lastBroadcast.messages.then((messages) => {
      if (this.#sink === undefined) return;
      for (const [index, { discoveryChannel }] of speakers.entries()) {
        this.#discovering?.publish(discoveryChannel, messages[index] as Bytes);
      }
    });
  }

  get isDiscovering(): boolean {
    return this.#context.clock.now() < this.#discoveredAt;
  }

  get refusal(): Warning | undefined {
    return this.#carrying?.refusal ?? this.#discovering?.refusal;
  }

  get outage(): Warning | undefined {
    if (this.#carrying?.isAway !== true) return undefined;
    const product = this.name === "redis" ? "Redis" : "RabbitMQ";
    return asWarning(
      `cannot reach the broker, ${product}: start it, or check its URL and the network; the log has the reason`,
    );
  }

  /** Returns the bytes queued for `nodeId` and not yet accepted by the broker, including message headers. */
  queuedBytes(nodeId: string): number {
    const channel = this.#peers.channelOf(nodeId);
    return channel === undefined ? 0 : this.#carrying?.queuedBytes(channel) ?? 0;
  }

  /**
   * Returns the number of dropped messages per reason. `brokers-away` is the number of brokers that are
   * currently unavailable.
   */
  counters(): Readonly<Record<BrokerDrop | "brokers-away", number>> {
    const away = [...this.#connections].filter(({ works }) => !works).length;
    return { ...this.#dropped, "brokers-away": away };
  }

  /** Does nothing. All packets go through the broker, so this transport has no paths to choose between. */
  confirm(): void {}

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  /** Returns the identity for outgoing messages on the channels of the database, or on the common ones. */
  #speaker(isInDatabase: boolean): Identity {
    return this.#speakers[isInDatabase ? 1 : 0] as Identity;
  }

  get #runs(): boolean {
    return this.#state === "running";
  }

  get #connections(): ReadonlySet<PersistentConnection> {
    return new Set([this.#carrying, this.#discovering].filter((connection) => connection !== undefined));
  }

  #connectionTo(broker: Broker, channels: readonly string[]): PersistentConnection {
    return new PersistentConnection({
      broker,
      channels,
      ownChannels: channels.filter((channel) => this.#isOwn(channel)),
      context: this.#context,
      echo: headerOf(KIND.echo, this.#speaker(false).address),
      opened: () => this.#introduceSelf(),
      message: (channel, message) => this.#onMessage(channel, message),
      dropped: (why) => this.#drop(why),
    });
  }

  async #derive(secret: string, isInDatabase: boolean): Promise<Identity> {
    const { clusterName } = this.#options;
    const keys = await BrokerKeys.derive(
      isInDatabase ? `${clusterName}\0${this.#database}` : clusterName,
      secret,
    );
    const address = await keys.addressOf(this.#context.nodeId);
    return {
      isInDatabase,
      keys,
      address,
      ownChannel: channelOf(address),
      discoveryChannel: await keys.discoveryChannel(),
      packetHeader: headerOf(KIND.packet, address),
      question: await this.#introduction(keys, address, { asks: true }),
      answer: await this.#introduction(keys, address, {}),
      finalAnswer: await this.#introduction(keys, address, { hasDiscovered: true }),
    };
  }

  #introduction(keys: BrokerKeys, address: Bytes, fields: Partial<Introduction>): Promise<Bytes> {
    const { nodeId, random } = this.#context;
    const plain = {
      nodeId,
      instance: this.#instance,
      database: this.#database,
      asks: false,
      hasDiscovered: false,
    };
    return keys.encryptIntroduction(address, { ...plain, ...fields }, random);
  }

  #introduceSelf(): void {
    if (this.#sink === undefined) return;
    // Waits until all brokers are connected. Otherwise, this node could miss the peers' answers.
    if (![...this.#connections].every(({ isOpen }) => isOpen)) return;
    // Asks the other nodes to introduce themselves only if this node knows none of them. After a reconnect,
    // it usually knows them already.
    for (const { discoveryChannel, question, answer } of this.#speakers) {
      this.#discovering?.publish(discoveryChannel, this.#peers.size === 0 ? question : answer);
    }
    if (this.#introducedAt !== undefined) return;
    this.#publishInLobby(this.#strangers?.knock);
    this.#introducedAt = this.#context.clock.now();
    this.#discoveredAt = this.#introducedAt + DISCOVERY_MS_MAX;
  }

  #onMessage(channel: string, message: Uint8Array): void {
    if (message.byteLength > this.packetBytesMax + MESSAGE_OVERHEAD_BYTES_MAX) return this.#drop("too-large");
    if (message.byteLength < HEADER_BYTES) return this.#drop("malformed");
    const sender = channelOf(message.subarray(1, 1 + ADDRESS_BYTES));
    switch (message[0]) {
      case KIND.echo:
        return;
      case KIND.knock:
      case KIND.knockAnswer:
        if (channel !== this.#strangers?.lobby) return this.#drop("malformed");
        return this.#publishInLobby(this.#strangers.heard(message));
      case KIND.packet: {
        const addressee = this.#identities.find(({ ownChannel }) => ownChannel === channel);
        if (addressee === undefined) return this.#drop("malformed");
        const packet = new Uint8Array(message.subarray(HEADER_BYTES));
        return this.#onPacket(this.#speaker(addressee.isInDatabase), sender, packet);
      }
      case KIND.introduction: {
        if (!this.#decryptionLimit.allows("", this.#context.clock.now())) return this.#drop("flood");
        const handled = this.#onIntroduction(sender, new Uint8Array(message)).then(() => {
          if (this.#introducing.get(sender) === handled) this.#introducing.delete(sender);
        });
        return void this.#introducing.set(sender, handled);
      }
      default:
        return this.#drop("malformed");
    }
  }

  #onPacket(identity: Identity, sender: string, packet: Bytes, mayWait = true): void {
    if (this.#sink === undefined) return;
    const from = this.#peers.nodeAt(sender);
    if (typeof from === "string") return this.#sink.packet(from, packet);
    // A packet must not overtake its sender's introduction. It waits only once, so that forged introductions
    // cannot make packets pile up.
    const introduced = mayWait ? this.#introducing.get(sender) : undefined;
    if (introduced !== undefined) {
      return void introduced.then(() => this.#onPacket(identity, sender, packet, false));
    }
    if (from === null) return this.#drop("other-database");
    if (this.#isOwn(sender)) return this.#drop("own-id");
    this.#drop("unknown-sender");
    if (this.#answerLimit.allows(sender, this.#context.clock.now())) {
      this.#carrying?.publish(sender, identity.question);
    }
  }

  async #onIntroduction(sender: string, message: Bytes): Promise<void> {
    const decrypted = await this.#decrypted(message);
    if (this.#sink === undefined) return;
    if (decrypted === undefined) return this.#drop("forged");
    const { introduction, identity } = decrypted;
    if (!identity.isInDatabase && !this.#sharesCommonChannels(sender, introduction)) return;
    if (this.#isOwn(sender)) return this.#onOwnIntroduction(introduction);
    const { nodeId, asks, hasDiscovered, packet } = introduction;
    if (hasDiscovered && this.#introducedAt !== undefined) {
      const now = this.#context.clock.now();
      this.#discoveredAt = Math.min(this.#discoveredAt, 2 * now - this.#introducedAt + DISCOVERY_MS_MORE);
    }
    this.#peers.introduce(nodeId, sender, identity.isInDatabase);
    this.#sink.peerSeen(nodeId);
    if (asks && this.#answerLimit.allows(sender, this.#context.clock.now())) {
      this.#carrying?.publish(sender, this.isDiscovering ? identity.answer : identity.finalAnswer);
    }
    if (packet !== undefined) this.#sink.packet(nodeId, packet);
  }

  /** Whether this node talks to the sender of `introduction` on the common channels, where the introduction came. */
  #sharesCommonChannels(sender: string, { nodeId, database }: Introduction): boolean {
    if (database === undefined || (database === 0 && this.#database === 0)) return true;
    // On database 0, a real peer may have the same nodeId as the sender, and so the same address.
    if (this.#database !== 0) this.#peers.ignore(sender);
    if (database === this.#database) return false;
    this.#drop("other-database");
    this.#strangers?.usesDatabase(nodeId, database, this.#database);
    return false;
  }

  /** Returns the introduction in `message`, and the identity with which to answer it. */
  async #decrypted(message: Bytes): Promise<{ introduction: Introduction; identity: Identity } | undefined> {
    for (const { keys, isInDatabase } of this.#identities) {
      const introduction = await keys.decryptIntroduction(message);
      if (introduction !== undefined) return { introduction, identity: this.#speaker(isInDatabase) };
    }
    return undefined;
  }

  #publishInLobby(message: Bytes | undefined): void {
    if (message !== undefined && this.#strangers !== undefined) {
      this.#discovering?.publish(this.#strangers.lobby, message);
    }
  }

  #isOwn(channel: string): boolean {
    return this.#identities.some(({ ownChannel }) => ownChannel === channel);
  }

  /**
   * Handles an introduction from this node's address. It comes from this node itself, or from another process
   * that uses the same nodeId.
   */
  #onOwnIntroduction({ instance }: Introduction): void {
    if (equalBytes(instance, this.#instance)) return;
    this.#drop("own-id");
    if (this.#ownIdLogged) return;
    this.#ownIdLogged = true;
    const { nodeId, logger } = this.#context;
    logger.warn("another process uses the nodeId of this node, or used it until just now", { nodeId });
  }

  #drop(why: BrokerDrop): void {
    this.#dropped[why]++;
  }
}
