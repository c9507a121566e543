import { expect, test } from "bun:test";
import { silentLogger } from "../../src/lib/logger.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { createTransport, type TransportSettings } from "../../transports/create.ts";
import { SimClock } from "../support/sim_clock.ts";

const create = (settings: Partial<TransportSettings>) => {
  const context = { nodeId: "a", clock: new SimClock(), random: seededRandom(1), logger: silentLogger };
  return createTransport({ transportType: "ws", nodes: [], channelName: "/cluster", ...settings }, context);
};

test("createTransport accepts an existing transport as `transportType` and returns it unchanged", () => {
  const transport = create({});
  expect(create({ transportType: transport })).toBe(transport);
});

test.each([
  ["an unknown name", { transportType: "nats" }, '"nats"'],
  ["Redis without its URL", { transportType: "redis", clusterName: "c" }, "redisConnectionString"],
  [
    "a broker without a cluster name",
    { transportType: "redis", secret: "only the nodes know" },
    "clusterName",
  ],
  ["an address for a broker", { transportType: "redis", nodes: ["ws://b:1"] }, '"ws://b:1"'],
])("createTransport rejects %s", (_what, settings, message) => {
  // Applications in JavaScript can pass values that the types exclude.
  expect(() => create(settings as Partial<TransportSettings>)).toThrow(message);
});
