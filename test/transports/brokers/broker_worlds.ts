/**
 * Sets up broker transports for the conformance suite. Also provides outsiders, which can publish on the
 * brokers but do not know the cluster's secret.
 */
import { hex } from "../../../src/lib/bytes.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { seededRandom, systemRandom } from "../../../src/lib/random.ts";
import { type Brokers, BrokerTransport } from "../../../transports/brokers/transport.ts";
import type { Broker, BrokerConnection } from "../../../transports/brokers/contract.ts";
import { BrokerKeys, channelOf } from "../../../transports/brokers/keys.ts";
import type { World } from "../../support/conformance.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";

const SECRET = "known to all nodes";
let worlds = 0;

/** Uses one broker both for discovery and for packets. */
export function onlyOn(broker: Broker): Brokers {
  return { name: "under test", discovers: broker, carries: broker };
}

/** Returns a World whose transports form a new cluster on `brokers`. */
export function brokerWorld(brokers: Brokers): World {
  const clusterName = `world ${worlds++} of ${hex(systemRandom.bytes(4))}`;
  const options = { clusterName, secret: SECRET, dev: false };
  const context = { clock: systemClock, random: systemRandom, logger: silentLogger };
  return {
    clock: systemClock,
    transport: (nodeId) => Promise.resolve(new BrokerTransport(brokers, options, { ...context, nodeId })),
    until: (what, condition) => until(what, condition),
    async harass(nodeId) {
      const keys = await BrokerKeys.derive(clusterName, SECRET);
      const channels = [channelOf(await keys.addressOf(nodeId)), await keys.discoveryChannel()];
      await harass(new Set([brokers.discovers, brokers.carries]), channels);
    },
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}

/**
 * Publishes invalid messages of all kinds and lengths on `channels`, some with the addresses of real nodes.
 */
async function harass(brokers: ReadonlySet<Broker>, channels: readonly string[]): Promise<void> {
  const random = seededRandom(7);
  for (const broker of brokers) {
    const outsider = await outsiderOf(broker);
    for (let round = 0; round < scale(42, 200); round++) {
      for (const channel of channels) {
        const name = channels[round % channels.length] ?? channel;
        const address = round % 3 === 0 ? hex(random.bytes(16)) : name.replace("flotilla:", "");
        const kind = hex(Uint8Array.of(0x10 + round % 6));
        const message = round % 7 === 0
          ? hex(random.bytes(round % 20))
          : kind + address + hex(random.bytes(round));
        // Skip packets (kind 0x11) that name a real node as their sender. Only the link layer can detect such
        // a forgery, and this suite has no link layer.
        if (!message.startsWith("11") || !channels.includes(`flotilla:${address}`)) {
          await outsider.publish(channel, new Uint8Array(Buffer.from(message, "hex")));
        }
      }
    }
    await outsider.close();
  }
}

/** Connects to the broker as a client that does not know the cluster's secret. */
export function outsiderOf(broker: Broker): Promise<BrokerConnection> {
  const nothing = { message() {}, lost() {} };
  return broker.open(["outsider:listens"], nothing, new AbortController().signal);
}
