import { systemClock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { createTransport, type TransportSettings } from "../../../transports/create.ts";
import { until } from "../../support/until.ts";

/**
 * Starts a broker transport. Resolves with its `refusal`, or with undefined once the broker works. `logged` gets the
 * fields of its warnings.
 */
export async function refusalOf(
  settings: Partial<TransportSettings>,
  logged: unknown[] = [],
): Promise<string | undefined> {
  const logger = { ...silentLogger, warn: (_: string, fields: unknown) => void logged.push(fields) };
  await using transport = createTransport(
    {
      transportType: "redis",
      nodes: [],
      channelName: "/",
      clusterName: crypto.randomUUID(),
      dev: true,
      ...settings,
    },
    { nodeId: "a", clock: systemClock, random: systemRandom, logger },
  );
  await transport.start({ packet() {}, peerSeen() {}, peerGone() {} });
  await until(
    "an answer",
    () => transport.refusal !== undefined || transport.counters()["brokers-away"] === 0,
  )
    .catch((cause) =>
      Promise.reject(new Error(`the broker neither works nor refuses: ${JSON.stringify(logged)}`, { cause }))
    );
  return transport.refusal;
}
