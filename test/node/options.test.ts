import { describe, expect, test } from "bun:test";
import { createCluster } from "../../src/create.ts";
import { type ClusterOptions, resolveOptions } from "../../src/node/options.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { FlotillaError } from "../../src/lib/errors.ts";
import { type LogFields, silentLogger } from "../../src/lib/logger.ts";

/** Returns the error that `make` throws. */
function thrownBy(make: () => unknown): FlotillaError {
  try {
    make();
  } catch (thrown) {
    if (thrown instanceof FlotillaError) return thrown;
    throw thrown;
  }
  throw new Error("nothing was thrown");
}

describe("cluster options", () => {
  test("options get the documented defaults and are frozen", () => {
    const resolved = resolveOptions({ nodeId: "a" });
    expect(resolved).toMatchObject({
      nodeId: "a",
      transportType: "ws",
      channelName: "/cluster",
      nodes: [],
      dev: false,
      healthCheckIntervalMs: 5_000,
      pingIntervalMs: 1_000,
      peerTimeoutMs: 5_000,
      deliveryTimeoutMs: 5_000,
      messageBytesMax: 16_777_216,
      unknownConnection: "ask",
      slowConsumer: "close",
    });
    expect(Object.isFrozen(resolved)).toBe(true);
  });

  test("an undefined option gets its default", () => {
    const given: Record<string, unknown> = { nodeId: "a", secret: undefined, peerTimeoutMs: undefined };
    expect(resolveOptions(given as unknown as ClusterOptions)).toMatchObject({ peerTimeoutMs: 5_000 });
  });

  test.each(["example.com", "10.0.0.1", "::1", "[::1]", "my_node"])(
    "createCluster() accepts the nodeAddress %s",
    (nodeAddress) => {
      expect(resolveOptions({ nodeId: "a", nodeAddress }).nodeAddress).toBe(nodeAddress);
    },
  );

  test("createCluster() rejects options that are not an object", () => {
    for (const given of [null, "a", undefined]) {
      expect(() => resolveOptions(given as unknown as ClusterOptions)).toThrow(
        "the options must be an object",
      );
    }
  });

  test.each([["secert", "secret"], ["nodeID", "nodeId"], ["node", "nodes"], ["publicURL", "publicUrl"]])(
    "the error for the unknown option %s asks whether %s was meant",
    (name, meant) => {
      const given = { nodeId: "a", [name]: "b" };
      expect(() => resolveOptions(given)).toThrow(`there is no option "${name}"; did you mean ${meant}?`);
    },
  );

  const wrong: [string, unknown][] = [
    ["nodeId", ""],
    ["nodeId", null],
    ["nodeId", "x".repeat(129)],
    ["nodeAddress", ""],
    ["nodeAddress", "bad host"],
    ["nodeAddress", "host/"],
    ["nodeAddress", "host:80"],
    ["nodePort", 65_536],
    ["transportType", "pigeon"],
    ["redisConnectionString", ""],
    ["channelName", "cluster"],
    ["nodes", "ws://127.0.0.1:1"],
    ["clusterName", ""],
    ["secret", "harbour-1987"],
    ["secret", []],
    ["secret", ["only the nodes know", "harbour-1987"]],
    ["nodeUrl", "https://example.com"],
    ["publicUrl", "http://example.com"],
    ["publicUrl", "ws://example.com/path?query"],
    ["nodeUrl", "ws://example.com/path"],
    ["publicUrl", "ws://example.com\n"],
    ["publicUrl", `ws://${"x".repeat(2_048)}`],
    ["publicUrl", "ws://user:password@example.com"],
    ["dev", "yes"],
    ["seal", "sometimes"],
    ["healthCheckIntervalMs", 0],
    ["pingIntervalMs", 1.5],
    ["peerTimeoutMs", 2_147_483_648],
    ["deliveryTimeoutMs", -1],
    ["messageBytesMax", 0],
    ["outboxBytesMax", Infinity],
    ["slowConsumer", "kill"],
    ["unknownConnection", "guess"],
    ["clockSkewMaxMs", -1],
    ["witness", 1],
    ["witness", "http://127.0.0.1:6379"],
    ["witness", 1],
    ["witness", "redis://:p%zz@127.0.0.1"],
    ["nodeId", "redis:witness"],
    ["logger", { info() {} }],
    ["clock", {}],
    ["random", 4],
  ];
  const cases = wrong.map(([name, value]) => [`${name} ${String(value)}`, name, value] as const);
  test.each(cases)(
    "createCluster() rejects an invalid value, and the error names the option: %s",
    (_case, name, value) => {
      const error = thrownBy(() => resolveOptions({ nodeId: "a", [name]: value }));
      expect(error.code).toBe("invalid-option");
      expect(error.message).toContain(name);
    },
  );

  test("an error about an unknown or invalid option never contains a secret", () => {
    const unknown: Record<string, unknown> = { nodeId: "a", peerTimeOutMs: 1 };
    expect(thrownBy(() => resolveOptions(unknown as unknown as ClusterOptions)).message).toContain(
      "peerTimeOutMs",
    );
    const hidden: Record<string, unknown> = { nodeId: "a", secret: 271_828 };
    expect(thrownBy(() => resolveOptions(hidden as unknown as ClusterOptions)).message).not.toContain(
      "271828",
    );
    const short = thrownBy(() => resolveOptions({ nodeId: "a", secret: "harbour-1987" }));
    expect(short.message).toContain("openssl rand -base64 32");
    expect(short.message).not.toContain("harbour");
    const password = thrownBy(() => resolveOptions({ nodeId: "a", witness: "redis//:271828@host" }));
    expect(password.message).not.toContain("271828");
    const redis: Record<string, unknown> = { nodeId: "a", redisConnectionString: 271_828 };
    expect(thrownBy(() => resolveOptions(redis as unknown as ClusterOptions)).message).not.toContain(
      "271828",
    );
  });

  test("createCluster() rejects unsafe values of peerTimeoutMs and `seal`", () => {
    const tight = thrownBy(() =>
      resolveOptions({ nodeId: "a", pingIntervalMs: 1_000, peerTimeoutMs: 2_000 })
    );
    expect(tight.message).toContain("peerTimeoutMs 2000");
    expect(thrownBy(() => resolveOptions({ nodeId: "a", seal: "never" })).code).toBe("invalid-option");
    expect(resolveOptions({ nodeId: "a", seal: "never", dev: true }).seal).toBe("never");
  });

  test("createCluster() accepts at most 255 other nodes", () => {
    const nodes = (length: number): string[] => Array.from({ length }, (_, at) => `ws://127.0.0.1:${at + 1}`);
    expect(thrownBy(() => resolveOptions({ nodeId: "a", nodes: nodes(256) })).message).toContain("nodes");
    expect(resolveOptions({ nodeId: "a", nodes: nodes(255) }).nodes).toHaveLength(255);
  });

  const redis = { nodeId: "a", transportType: "redis", secret: "only the nodes know" } as const;
  test.each([
    ["no URL", {}, "redisConnectionString must be given"],
    [
      "another scheme",
      { redisConnectionString: "ftp://:271828@host" },
      "redisConnectionString must be redis://",
    ],
    ["no URL at all", { redisConnectionString: "271828" }, "redisConnectionString must be redis://"],
    ["no token", { redisConnectionString: "https://host" }, "needs the token"],
    ["a password that is not encoded", { redisConnectionString: "redis://:271828%zz@host" }, "write %25"],
    ["a token that is not encoded", { redisConnectionString: "https://:271828%zz@host" }, "write %25"],
    ["a path", { redisConnectionString: "redis://:271828@host/0/" }, "the number of a database"],
    ["a token in clear", { redisConnectionString: "http://:271828@host" }, "must be https://"],
    ["a path", { redisConnectionString: "https://:271828@host/path" }, "must not have a path"],
    ["no secret", { redisConnectionString: "redis://host", secret: undefined }, "needs a secret"],
    [
      "an address that is dialled",
      { redisConnectionString: "redis://host", nodes: ["ws://h:1"] },
      '"ws://h:1"',
    ],
  ])(
    "createCluster() rejects an invalid Redis URL without showing its password: %s",
    (_what, options, named) => {
      const error = thrownBy(() => createCluster({ ...redis, ...options }));
      expect([error.code, error.message]).toEqual(["invalid-option", expect.stringContaining(named)]);
      expect(error.message).not.toContain("271828");
    },
  );

  test("with Redis, the option `nodes` may contain nodeIds, and the option `dev` makes the secret optional", () => {
    const redisConnectionString = "redis://:p@127.0.0.1:1";
    expect(() => createCluster({ ...redis, redisConnectionString, nodes: ["a", "b", "c"] })).not.toThrow();
    expect(() => createCluster({ ...redis, redisConnectionString, secret: undefined, dev: true }))
      .not.toThrow();
  });

  test("the logger gets at most 10 lines a minute with the same message, and then the number of lines that were left out", () => {
    const lines: LogFields[] = [];
    const warn = (_message: string, fields: LogFields = {}): void => void lines.push(fields);
    let now = 0;
    const { logger } = resolveOptions({
      nodeId: "a",
      logger: { ...silentLogger, warn },
      clock: { ...systemClock, now: () => now },
    });
    for (let stranger = 0; stranger < 1_000; stranger++) logger.warn("refused a node", { stranger });
    now = 60_000;
    logger.warn("refused a node", { stranger: "last" });
    expect(lines.length).toBe(11);
    expect(lines.at(-1)).toEqual({ stranger: "last", leftOut: 990 });
  });

  test("createCluster() rejects an invalid entry of the option `nodes`, and the error names the entry", () => {
    const error = thrownBy(() => createCluster({ nodeId: "a", nodes: ["ws://127.0.0.1:1", "gopher://b"] }));
    expect(error.code).toBe("invalid-option");
    expect(error.message).toContain("gopher://b");
  });
});
