/**
 * Lists the tests that exist only on some runtimes, each with the reason. `npm test` fails when any other
 * test is missing on one runtime. `name` is the full name of a test, or `*` for all tests of the file.
 */
export const differences = [
  // { file: "test/server/example.test.ts", name: "outer > inner", only: ["bun"], reason: "..." },
  ...[
    "a client is closed when its unfinished message exceeds limits.unfinishedBytes",
    "a client that does not finish a message is closed, even if it answers pings",
    "a client stays connected while a long message arrives slowly",
  ].map((name) => ({
    file: "test/server/limits.test.ts",
    name,
    only: ["deno", "node"],
    reason: "Bun does not show unfinished messages",
  })),
  ...[
    "dial() does not fall back to the system's lookup if the DNS server does not answer",
    "a node queries the DNS server for the witness's Redis host before it calls the system resolver",
  ].map((name) => ({
    file: "test/lib/dns.test.ts",
    name,
    only: ["bun", "node"],
    reason: "Deno has threads enough for hanging lookups, so a node there uses only the system's resolver",
  })),
  ...[
    "throws if that has the same path, and calls none of the application's code",
    "takes its path from one that has all paths, and logs one that is created later",
  ].map((name) => ({
    file: "test/server/strangers.test.ts",
    name: `attach() beside the application's WebSocketServer > ${name}`,
    only: ["deno", "node"],
    reason: "Bun has a ws of its own, whose listeners do not show their path",
  })),
];
