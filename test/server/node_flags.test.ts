import { describe, expect, test } from "bun:test";
import { type NodeSettings, parseFlags } from "../../cli/node_flags.ts";
import { channelsOf } from "../../cli/node_options.ts";

function settings(args: readonly string[], env: Record<string, string> = {}): NodeSettings {
  const parsed = parseFlags(args, (name) => env[name]);
  if (parsed.kind !== "run") throw new Error(`parsed as ${parsed.kind}: ${JSON.stringify(parsed)}`);
  return parsed.settings;
}

function complaint(args: readonly string[], env: Record<string, string> = {}): string {
  const parsed = parseFlags(args, (name) => env[name]);
  if (parsed.kind !== "wrong") throw new Error(`parsed as ${parsed.kind}`);
  return parsed.message;
}

describe("the flags of a node", () => {
  test("all flags of a node are optional", () => {
    expect(settings([])).toEqual({});
  });

  test("the flags of a node accept their value after a space or an equals sign", () => {
    const args = [
      "--id",
      "a",
      "--port=0",
      "--nodes",
      "ws://h:1, b@h:2,",
      "--cluster-name=x=y",
      "--transport",
      "redis",
    ];
    expect(settings(args)).toEqual({
      id: "a",
      port: 0,
      nodes: ["ws://h:1", "b@h:2"],
      clusterName: "x=y",
      transport: "redis",
    });
  });

  test("a node's boolean flags need no value", () => {
    expect(settings(["--dev", "--id", "a"])).toEqual({ dev: true, id: "a" });
    expect(settings(["--dev=false"])).toEqual({ dev: false });
  });

  test("the flags of a node override environment variables", () => {
    const env = {
      FLOTILLA_DATA_DIR: "/data",
      FLOTILLA_BOOTSTRAP_EXPECT: "3",
      FLOTILLA_ID: "env",
      FLOTILLA_SECRET: "",
    };
    expect(settings(["--id", "flag"], env)).toEqual({ dataDir: "/data", bootstrapExpect: 3, id: "flag" });
  });

  test("a node takes its port from FLOTILLA_PORT, and from PORT if FLOTILLA_PORT is not set", () => {
    expect(settings([], { PORT: "1" })).toEqual({ port: 1 });
    expect(settings([], { PORT: "1", FLOTILLA_PORT: "2" })).toEqual({ port: 2 });
  });

  test("a node takes several patterns from repeated --history flags, or from FLOTILLA_HISTORY", () => {
    const history = [{ pattern: "room:*", entries: 1_000 }, { pattern: "a=b", entries: 5 }];
    expect(settings(["--history", "room:*=1000", "--history=a=b=5"])).toEqual({ history });
    expect(settings([], { FLOTILLA_HISTORY: "room:*=1000, a=b=5" })).toEqual({ history });
  });

  test.each(["room:*", "room:*=0", "room:*=many", "=10", "a=1,b", ""])(
    "a node refuses --history '%s'",
    (value) => {
      expect(complaint(["--history", value])).toBe(
        `--history must be a pattern and a number of messages above 0, such as room:*=1000, not "${value}"`,
      );
    },
  );

  test.each([
    ["an unknown flag", ["--porte", "1"], 'there is no flag "--porte" (see --help)'],
    ["a word without dashes", ["start"], 'there is no flag "start" (see --help)'],
    ["a missing value", ["--port"], "--port needs a value: a port from 0 to 65535"],
    ["a flag instead of a value", ["--id", "--port"], "--id needs a value: text that is not empty"],
    ["a port out of range", ["--port", "65536"], '--port must be a port from 0 to 65535, not "65536"'],
    ["a port that is not a number", ["--port=8o"], '--port must be a port from 0 to 65535, not "8o"'],
    ["an empty value", ["--id="], '--id must be text that is not empty, not ""'],
    [
      "an unknown transport",
      ["--transport", "x"],
      '--transport must be ws, redis, rabbitmq or hybrid, not "x"',
    ],
    [
      "a boolean with another value",
      ["--dev=maybe"],
      '--dev must be true or false, not "maybe"',
    ],
  ])("wrong flags of a node cause an error that names %s", (_what, args, message) => {
    expect(complaint(args)).toBe(message);
  });

  test("a wrong value in an environment variable causes an error that names the variable", () => {
    expect(complaint([], { PORT: "x" })).toBe('PORT must be a port from 0 to 65535, not "x"');
  });

  test("a channel gets the history of its narrowest pattern, and the presence of any", () => {
    const history = [{ pattern: "*", entries: 3 }, { pattern: "room:vip*", entries: 1_000 }];
    expect(Object.entries(channelsOf({ history, presence: ["room:*"] }))).toEqual([
      ["room:vip*", { presence: true, history: { entries: 1_000 } }],
      ["room:*", { presence: true, history: { entries: 3 } }],
      ["*", { presence: false, history: { entries: 3 } }],
    ]);
  });

  test("--help lists each flag of a node with its environment variable", () => {
    const parsed = parseFlags(["--port", "1", "--help"], () => undefined);
    const help = parsed.kind === "help" ? parsed.text : "";
    const flags =
      "id host port cluster-port nodes transport channel cluster-name secret redis rabbitmq data-dir node-url " +
      "public-url trust-proxy api-token bootstrap-expect witness history logs dev";
    for (const flag of flags.split(" ")) {
      expect(help).toContain(`--${flag}`);
      expect(help).toContain(`[FLOTILLA_${flag.toUpperCase().replaceAll("-", "_")}`);
    }
    expect(Math.max(...help.split("\n").map((line) => line.length))).toBeLessThan(125);
  });
});
