/**
 * Warns of nodes that have this cluster's name but are not part of it. They may belong to another cluster, or have a
 * mistyped option. Anybody at the broker can pose as one, so they never affect whether this node is ready.
 *
 * Nodes with different secrets share only one channel, the _lobby_, whose name is derived from the cluster's name
 * alone. A starting node _knocks_ there with a fingerprint of its secret, and nodes with another secret answer.
 */
import { type Bytes, equalBytes } from "../../src/lib/bytes.ts";
import type { TransportContext } from "../../src/peers/transport.ts";
import { BrokerKeys, HEADER_BYTES, headerOf, KIND } from "./keys.ts";
import { RateLimitByKey } from "./rate_limit.ts";

const ANSWERS_PER_SECOND_MAX = 2;

export class Strangers {
  readonly lobby: string;
  /** One for each secret that this node accepts. The node uses the first one. */
  readonly #fingerprints: readonly Bytes[];
  readonly #context: TransportContext;
  readonly #answerLimit = new RateLimitByKey(1, ANSWERS_PER_SECOND_MAX);
  readonly #logged = new Set<"secret" | "database">();

  private constructor(lobby: string, fingerprints: readonly Bytes[], context: TransportContext) {
    this.lobby = lobby;
    this.#fingerprints = fingerprints;
    this.#context = context;
  }

  static async derive(
    clusterName: string,
    secrets: readonly string[],
    context: TransportContext,
  ): Promise<Strangers> {
    const lobby = await (await BrokerKeys.derive(clusterName, "")).lobbyChannel();
    const fingerprints = await Promise.all(
      secrets.map(async (secret) => await (await BrokerKeys.derive(clusterName, secret)).fingerprint()),
    );
    return new Strangers(lobby, fingerprints, context);
  }

  /** The message that a starting node publishes in the lobby. */
  get knock(): Bytes {
    return headerOf(KIND.knock, this.#fingerprints[0] as Bytes);
  }

  /** Handles a knock or its answer. Returns the answer to publish in the lobby, if one is due. */
  heard(message: Uint8Array): Bytes | undefined {
    const fingerprint = message.subarray(1, HEADER_BYTES);
    if (this.#fingerprints.some((own) => equalBytes(own, fingerprint))) return undefined;
    this.#warn(
      "secret",
      "a node at the broker has the same clusterName but another secret, and is ignored: give the nodes of one " +
        "cluster the same secret, and each cluster its own clusterName",
    );
    const isDue = message[0] === KIND.knock && this.#answerLimit.allows("", this.#context.clock.now());
    return isDue ? headerOf(KIND.knockAnswer, this.#fingerprints[0] as Bytes) : undefined;
  }

  /** Reports that the node `peer` has this cluster's name and secret, but uses another database of Redis. */
  usesDatabase(peer: string, peerDatabase: number, ownDatabase: number): void {
    this.#warn(
      "database",
      "a node with the same clusterName and secret uses another Redis database, and is ignored: give the nodes of " +
        "one cluster the same database, and each cluster its own clusterName",
      { peer, peerDatabase, ownDatabase },
    );
  }

  #warn(
    difference: "secret" | "database",
    message: string,
    fields: Record<string, string | number> = {},
  ): void {
    if (this.#logged.has(difference)) return;
    this.#logged.add(difference);
    this.#context.logger.warn(message, fields);
  }
}
