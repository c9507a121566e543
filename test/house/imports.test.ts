/**
 * Checks the import rules: each layer of the library imports only from permitted layers, there are no import
 * cycles, and only the runtime adapters use runtime-specific APIs.
 */
import { describe, expect, test } from "bun:test";
import { exists, filesUnder, type Import, importsOf, mask, resolved, textOf } from "../support/source.ts";

interface Room {
  readonly room: string;
  /** The layers of the library from which this layer may import. */
  readonly may: readonly string[];
  /** Further layers from which this layer may import types only, with `import type`. */
  readonly types?: readonly string[];
  readonly because: string;
}

/** The folders of `src`, from low to high. Each imports only from those before it. The rooms below are finer rules. */
const FOLDERS = [
  "lib",
  "protocol",
  "client",
  "peers",
  "raft",
  "store",
  "delivery",
  "node",
  "server",
  "addons",
];

/** The layers of src/raft, from low to high. Each may import from the layers before it. */
const RAFT = [
  "raft core",
  "raft state",
  "raft contract",
  "raft storage",
  "raft peers",
  "raft member",
  "raft map",
  "raft witness",
  "raft membership",
  "raft",
];

/** The layers of src/store/redis below the shared state and the index, from low to high. */
const REDIS = ["redis calls", "redis losses", "redis", "redis logs"];

/** A room that may import `lib` may import these too, unless it is one of `PURE`. */
const TOOLS = ["runtime", "net"];
const PURE = ["runtime", "raft core", "raft state"];

const BELOW_NODE = [
  "lib",
  "load",
  "transport",
  "link",
  "rpc",
  "replica",
  "circle",
  "directory",
  "connection",
  "router",
  "protocol",
  "channel",
  "stream",
  "log",
  "embedded",
  ...REDIS,
  "backup",
  "leases",
  "consumer",
  "engine",
  "store door",
  "store",
  ...RAFT,
];

/** The rooms that know where data are stored, or how. */
const BEHIND_THE_DOOR = [
  "store",
  "engine",
  "embedded",
  ...REDIS,
  ...RAFT.filter((room) => room !== "raft contract"),
];

const ROOMS: readonly Room[] = [
  { room: "lib", may: [], because: "general tools that do not depend on the cluster" },
  { room: "runtime", may: ["lib"], because: "knows the runtimes, and loads npm packages" },
  {
    room: "net",
    may: ["lib"],
    because: "sockets, TLS, DNS and Redis connections, without knowing the cluster",
  },
  { room: "load", may: ["lib"], because: "shares the time and memory of a process between all other rooms" },
  { room: "transport", may: ["lib"], because: "the contract between links and transports" },
  { room: "protocol", may: ["lib"], because: "the contract between a node and the protocols of its clients" },
  { room: "protocol plain", may: ["lib", "protocol"], because: "only encodes and decodes" },
  { room: "protocol sdk", may: ["lib", "protocol"], because: "only encodes and decodes, also in browsers" },
  { room: "protocol events", may: ["lib", "protocol"], because: "only encodes, and reads the ids of events" },
  {
    room: "transports",
    may: ["lib", "transport"],
    because: "transports only carry packets; the links above provide all guarantees",
  },
  {
    room: "link",
    may: ["lib", "load", "transport"],
    because: "links connect nodes and do not know about client connections",
  },
  {
    room: "rpc",
    may: ["lib", "load", "link", "protocol"],
    because: "carries calls between nodes without knowing what they do",
  },
  {
    room: "connection",
    may: ["lib", "load", "protocol", "protocol plain", "protocol sdk"],
    because: "manages this node's own sockets, independently of the cluster",
  },
  {
    room: "replica",
    may: ["lib", "load", "link"],
    because: "replicates tables without knowing what their entries mean",
  },
  {
    room: "circle",
    may: ["lib", "load", "link", "replica"],
    because: "decides who gets the claims on a name, and knows the index only by its contract",
  },
  {
    room: "directory",
    may: ["lib", "load", "link", "replica", "circle"],
    types: ["connection"],
    because: "tracks which node owns which connection",
  },
  {
    room: "router",
    may: ["lib", "load", "link", "rpc", "directory", "connection", "protocol"],
    because: "belongs to the data plane, which must not depend on Raft or on a client's encoding",
  },
  {
    room: "log",
    may: ["lib", "load"],
    because: "knows its stores only by their contract",
  },
  {
    room: "embedded",
    may: ["lib", "load", "link", "rpc", "log", "raft contract"],
    because: "keeps logs in Raft, which it knows only by its contract",
  },
  ...REDIS.map((room, index) => ({
    room,
    may: ["lib", "load", "link", "log", ...REDIS.slice(0, index)],
    because:
      "the logs, the shared state and the index share the calls to Redis, so the calls know none of them",
  })),
  {
    room: "backup",
    may: ["lib", "load", "log", "embedded"],
    types: ["raft contract"],
    because: "copies the stores through their contracts, in the encoding of the embedded one",
  },
  {
    room: "leases",
    may: ["lib", "load", "log"],
    types: ["consumer"],
    because: "serves actors as well as consumers, and only stores the notes of the latter",
  },
  {
    room: "consumer",
    may: ["lib", "load", "log", "leases"],
    because:
      "works through the contract of the store, and knows neither the links nor other nodes' connections",
  },
  {
    room: "channel",
    may: [
      "lib",
      "load",
      "link",
      "rpc",
      "replica",
      "circle",
      "directory",
      "connection",
      "router",
      "protocol",
      "log",
    ],
    types: ["consumer"],
    because: "belongs to the data plane, which must not depend on Raft or on a client's encoding",
  },
  {
    room: "stream",
    may: ["lib", "load", "link", "directory", "connection", "protocol", "protocol sdk"],
    because: "belongs to the data plane, which must not depend on Raft",
  },
  {
    room: "raft core",
    may: ["lib"],
    because: "must be deterministic: no clock, randomness, I/O or promises",
  },
  {
    room: "raft state",
    may: ["lib"],
    types: ["raft core"],
    because: "must be deterministic to be equal on all nodes: no clock, randomness, I/O or promises",
  },
  {
    room: "raft contract",
    may: ["lib"],
    types: ["link"],
    because: "contains what the cluster and all rooms of Raft share",
  },
  ...RAFT.slice(3).map((room, index) => ({
    room,
    may: ["lib", "load", "link", ...RAFT.slice(0, index + 3)],
    because: "belongs to the control plane, which must not depend on the data plane",
  })),
  {
    room: "engine",
    may: [
      "lib",
      "load",
      "link",
      "rpc",
      "circle",
      "log",
      "embedded",
      "redis calls",
      "redis",
      "raft state",
      "raft contract",
      "raft storage",
      "raft map",
    ],
    because: "keeps the shared state in Redis, behind the contract of Raft",
  },
  ...["store", "store door"].map((room) => ({
    room,
    may: ["lib", "load", "link", "rpc", "log", "raft contract", "store door", ...BEHIND_THE_DOOR],
    because: "chooses and combines the stores, without knowing channels or clients",
  })),
  {
    room: "node contract",
    may: [],
    types: BELOW_NODE,
    because: "contains only types, so that every higher room can import it",
  },
  {
    room: "node",
    may: BELOW_NODE.filter((room) => !BEHIND_THE_DOOR.includes(room)),
    types: ["node contract"],
    because: "combines the parts, and works with every transport and every store",
  },
  {
    room: "sockets",
    may: ["lib", "load", "transport", "connection", "protocol"],
    because: "listens and carries WebSocket messages on each runtime, without knowing the cluster",
  },
  {
    room: "gateway",
    may: ["lib", "load", "sockets", "channel", "log", "protocol"],
    types: ["node contract", "connection", "transport", "consumer", "store door", "observe"],
    because: "serves one client, whatever has accepted its socket",
  },
  {
    room: "observe",
    may: ["lib", "load", "rpc"],
    types: ["node contract"],
    because: "only reads what the other rooms have counted, and asks other nodes for that",
  },
  {
    room: "server",
    may: [
      "observe",
      "sockets",
      "gateway",
      "lib",
      "load",
      "connection",
      "channel",
      "log",
      "node",
      "link",
      "transport",
      "protocol",
      "protocol plain",
      "protocol sdk",
      "protocol events",
    ],
    types: ["node contract", "router", "stream", "raft contract", "transports"],
    because: "uses the cluster only through its contract",
  },
  {
    room: "client",
    may: ["lib", "protocol", "protocol sdk"],
    because: "runs in browsers, where the server's code cannot run",
  },
  {
    room: "create",
    may: [...BELOW_NODE, "node", "gateway", "observe", "server", "transports"],
    types: ["node contract"],
    because: "the composition root",
  },
  {
    room: "mod",
    may: [
      ...BELOW_NODE,
      "node",
      "sockets",
      "gateway",
      "server",
      "client",
      "create",
      "transports",
    ],
    types: ["node contract"],
    because: "the main module of the package",
  },
  {
    room: "parts",
    may: [...BELOW_NODE, "node", "server", "create"],
    types: ["gateway"],
    because: "exports the parts of a node, to wire them by hand",
  },
  {
    room: "socket_io",
    may: ["lib", "load", "log"],
    types: ["node contract"],
    because: "connects Socket.IO servers through the public methods of a cluster",
  },
  { room: "vite", may: ["lib", "server"], types: ["gateway"], because: "attaches a node to Vite's server" },
  {
    room: "centrifuge",
    may: ["lib", "load", "protocol", "connection", "channel", "log", "sockets", "gateway", "server"],
    because: "serves the clients of another protocol through the gateway",
  },
  {
    room: "hocuspocus",
    may: [
      "lib",
      "load",
      "protocol plain",
      "connection",
      "consumer",
      "log",
      "observe",
      "sockets",
      "gateway",
      "server",
    ],
    types: ["channel"],
    because: "joins the documents of an application's Hocuspocus through logs",
  },
  {
    room: "actors",
    may: [
      "events",
      "link",
      "lib",
      "load",
      "rpc",
      "observe",
      "protocol",
      "connection",
      "router",
      "channel",
      "consumer",
      "log",
      "sockets",
      "gateway",
      "server",
    ],
    because: "runs actors on logs, the lease table and node requests",
  },
  {
    room: "events",
    may: ["lib", "client"],
    types: ["protocol", "node contract", "node", "gateway"],
    because: "also runs in browsers, and uses a cluster only through its methods",
  },
  {
    room: "stores",
    may: ["lib", "client", "events", "protocol"],
    types: ["actors"],
    because: "runs in browsers",
  },
  ...["react", "vue"].map((room) => ({
    room,
    may: ["client", "stores"],
    types: ["events"],
    because: "only binds the stores",
  })),
  { room: "jwt", may: ["lib"], types: ["gateway"], because: "only makes two options of the server" },
  {
    room: "postgres",
    may: ["lib"],
    types: ["node", "node contract"],
    because: "only publishes what the application's database has committed",
  },
  {
    room: "query",
    may: ["lib", "client", "stores"],
    because: "runs in a page, on the public SDK, and retries a subscription as the stores do",
  },
  {
    room: "backend",
    may: ["lib"],
    types: ["gateway", "consumer"],
    because: "only makes options of the server, and handlers for consumers",
  },
  {
    room: "ai",
    may: ["lib"],
    types: ["node contract", "gateway", "log"],
    because: "also runs in serverless functions, and uses a cluster only through its public methods",
  },
  {
    room: "testing",
    may: ["lib", "load", "transports", "create", "actors", "events"],
    types: ["node"],
    because: "runs clusters and actors in memory",
  },
];

/** Files that use the API of one runtime. Other files must load them with `import()`. */
const ADAPTERS: readonly { readonly files: RegExp; readonly because: string }[] = [
  {
    files: /^src\/server\/sockets\/(bun|bun_accept|certificate|node|node_accept|ws_\w+|descriptors)\.ts$/,
    because: "servers: Bun.serve and node:http, and how many connections the system allows",
  },
  { files: /^src\/raft\/(storage|witness)\/sqlite(_\w+)?\.ts$/, because: "storage that uses node:sqlite" },
  { files: /^src\/lib\/runtime\/signals\.ts$/, because: "ends the process at a signal" },
  { files: /^src\/lib\/net\/dns_node\.ts$/, because: "DNS queries through node:dns" },
  {
    files: /^src\/lib\/net\/(broker_)?tls_node\.ts$/,
    because: "reads certificates with node:fs, and connects with node:net",
  },
  { files: /^transports\/brokers\/\w+_tcp\.ts$/, because: "connections to brokers over TCP" },
  { files: /^src\/store\/redis\/calls\/call_tcp\.ts$/, because: "node-redis takes bytes only as a Buffer" },
  { files: /^src\/store\/redis\/index\/fields\.ts$/, because: "hashes each name without a promise" },
  { files: /^src\/addons\/socket_io\//, because: "Socket.IO gives applications the Buffer of Node" },
];

/** The only files that may import npm packages. Each tries the bare specifier first, and then `npm:`. */
const DOORS: readonly { readonly file: string; readonly packages: readonly string[] }[] = [
  { file: "src/lib/runtime/packages/ai.ts", packages: ["ai"] },
  { file: "src/lib/runtime/packages/prometheus.ts", packages: ["@prometheus-io/client"] },
  { file: "src/lib/runtime/packages/jose.ts", packages: ["jose"] },
  { file: "src/lib/runtime/packages/pg.ts", packages: ["pg"] },
  { file: "src/lib/runtime/packages/protobuf.ts", packages: ["@bufbuild/protobuf"] },
  { file: "src/lib/runtime/packages/amqp.ts", packages: ["@cloudamqp/amqp-client"] },
  { file: "src/lib/codec/cbor.ts", packages: ["cbor-x"] },
  { file: "src/lib/runtime/packages/hono.ts", packages: ["hono"] },
  { file: "src/lib/net/client_websocket.ts", packages: ["ws"] },
  { file: "src/lib/runtime/packages/node_server.ts", packages: ["@hono/node-server", "ws"] },
  { file: "src/lib/net/redis/redis.ts", packages: ["@redis/client", "redis"] },
  { file: "src/lib/runtime/packages/socket_io_adapter.ts", packages: ["socket.io-adapter"] },
  { file: "src/lib/runtime/packages/upstash.ts", packages: ["@upstash/redis"] },
  { file: "src/lib/runtime/packages/y_awareness.ts", packages: ["y-protocols"] },
  { file: "src/lib/runtime/packages/yjs.ts", packages: ["yjs", "@hocuspocus/server"] },
];

/**
 * The only files that may use the runtime's clock, random numbers or console. Other code gets these as
 * arguments.
 */
const SURROUNDINGS: readonly { readonly file: string; readonly because: string }[] = [
  { file: "src/lib/clock.ts", because: "provides the system clock" },
  { file: "src/lib/random.ts", because: "provides the system's random numbers" },
  { file: "src/lib/logger.ts", because: "provides the logger that writes to the console" },
];

/** The only file that may use `Buffer`. It has a fallback for browsers, which lack `Buffer`. */
const USES_BUFFER = "src/lib/codec/utf8_length.ts";

const CORE = filesUnder(["mod.ts", "src", "transports"], [".ts"]);
const ALL = filesUnder(["mod.ts", "src", "transports", "test", "examples", "bench"], [".ts", ".mjs"]);
const importsByFile = new Map<string, Import[]>(ALL.map((file) => [file, importsOf(textOf(file))]));

const isAdapter = (file: string): boolean => ADAPTERS.some(({ files }) => files.test(file));
const importsIn = (file: string): Import[] => importsByFile.get(file) ?? [];

/** The first pattern that matches a path gives its room. */
const ROOM_PATTERNS: readonly (readonly [RegExp, string])[] = [
  [/^mod\.ts$/, "mod"],
  [/^transports\/.*/, "transports"],
  [/^src\/testing\w*\.ts$/, "testing"],
  [/^src\/create\w*\.ts$/, "create"],
  [/^src\/node\/contract\.ts$/, "node contract"],
  [/^src\/raft\/(contract|options|state_machine)\.ts$/, "raft contract"],
  [/^src\/delivery\/bans\/.*/, "channel"],
  [/^src\/store\/(contract|open|options|plan)\.ts$/, "store door"],
  [/^src\/store\/move\/.*/, "store"],
  [/^src\/store\/redis\/(calls|losses|logs)\/.*/, "redis $1"],
  [/^src\/store\/redis\/(state|index)\/.*/, "engine"],
  [/^src\/peers\/transport\.ts$/, "transport"],
  [/^src\/(raft|protocol)\/(\w+)\/.*/, "$1 $2"],
  [/^src\/lib\/(runtime|net|load)\/.*/, "$1"],
  [/^src\/server\/(sockets|gateway)\/.*/, "$1"],
  [/^src\/(?:peers|store|delivery|node|addons)\/(\w+)\/.*/, "$1"],
  [/^src\/(\w+).*/, "$1"],
];

function roomOf(file: string): string {
  const [pattern, room] = ROOM_PATTERNS.find(([each]) => each.test(file)) ?? [file, "unknown"];
  return file.replace(pattern, room);
}

/** Returns the files that `file` imports by relative paths, limited to the given `kinds` of imports. */
function importedFiles(file: string, kinds: readonly Import["kind"][]): string[] {
  return importsIn(file).filter(({ kind }) => kinds.includes(kind))
    .map(({ specifier }) => resolved(file, specifier)).filter((target) => target !== undefined);
}

describe("the ten folders", () => {
  const rankOf = (file: string): number => FOLDERS.indexOf(/^src\/(\w+)\//.exec(file)?.[1] ?? "");

  test("are all that src has, and each has a README", () => {
    expect(CORE.filter((file) => /^src\/\w+\//.test(file) && rankOf(file) < 0)).toEqual([]);
    expect(FOLDERS.filter((folder) => !exists(`src/${folder}/README.md`))).toEqual([]);
  });

  test("import only from lower ones", () => {
    const wrong = CORE.filter((file) => rankOf(file) >= 0).flatMap((file) =>
      importedFiles(file, ["static", "type", "dynamic"])
        .filter((target) => rankOf(target) > rankOf(file) || /^(src\/)?\w+\.ts$/.test(target))
        .map((target) => `${file} imports ${target}`)
    );
    expect(wrong).toEqual([]);
  });
});

describe("rooms (the layers of the library)", () => {
  test("every module of the library belongs to a known layer", () => {
    const known = ROOMS.map(({ room }) => room);
    expect(CORE.filter((file) => !known.includes(roomOf(file)))).toEqual([]);
  });

  test.each(ROOMS.map((row) => [row.room, row] as const))(
    "the room '%s' imports only rooms that it may depend on",
    (room, row) => {
      const wrong: string[] = [];
      for (const file of CORE.filter((each) => roomOf(each) === room)) {
        for (const { specifier, kind } of importsIn(file)) {
          const target = resolved(file, specifier);
          if (target === undefined) continue;
          const other = roomOf(target);
          const isTool = TOOLS.includes(other) && row.may.includes("lib") && !PURE.includes(room);
          // Each part of a server or an add-on may be given the node.
          const isNode = kind === "type" && other === "node" && /^src\/(server|addons|node)\//.test(file);
          const allowed = other === room || isNode || isTool || row.may.includes(other) ||
            (kind === "type" && row.types?.includes(other) === true);
          if (!allowed) {
            wrong.push(
              `${file} imports ${kind} ${target}, which ${room} may not: ${row.because}`,
            );
          }
        }
      }
      expect(wrong).toEqual([]);
    },
  );

  test("every relative import names an existing file with its extension", () => {
    const wrong = ALL.flatMap((file) =>
      importedFiles(file, ["static", "type", "dynamic"]).filter((target) =>
        !exists(target) || !/\.(ts|mjs)$/.test(target)
      )
        .map((target) => `${file} imports ${target}`)
    );
    expect(wrong).toEqual([]);
  });
});

describe("stored data", () => {
  const filesWith = (pattern: RegExp): string[] =>
    CORE.filter((file) => pattern.test(mask(textOf(file)).code));

  test("only one file creates the stores and the engine", () => {
    expect(filesWith(/new (EmbeddedLogStore|RedisLogStore|RedisState|ActiveStore)\(/)).toEqual([
      "src/store/open.ts",
    ]);
  });

  test("no code asks for the class of a store or of the shared state", () => {
    expect(filesWith(/instanceof (EmbeddedLogStore|RedisLogStore|RedisState|RaftNode)\b/)).toEqual([]);
  });

  test("only the decoder of a peer's error reads a reason from a message", () => {
    expect(filesWith(/endsWith\((MOVED|RESTORING)\)/)).toEqual(["src/peers/rpc/errors.ts"]);
  });
});

test("there are no import cycles", () => {
  const cycles: string[] = [];
  const done = new Set<string>();
  const visit = (file: string, path: readonly string[]): void => {
    const start = path.indexOf(file);
    if (start >= 0) cycles.push([...path.slice(start), file].join(" -> "));
    if (start >= 0 || done.has(file)) return;
    for (const target of importedFiles(file, ["static", "type"])) visit(target, [...path, file]);
    done.add(file);
  };
  for (const file of ALL) visit(file, []);
  expect(cycles).toEqual([]);
});

describe("the library without its runtime adapters", () => {
  const core = CORE.filter((file) => !isAdapter(file));

  const found = (files: readonly string[], pattern: RegExp): string[] =>
    files.flatMap((file) =>
      mask(textOf(file)).code.split("\n").flatMap((line, index) =>
        pattern.test(line) ? [`${file}:${index + 1}: ${line.trim()}`] : []
      )
    );

  test("the library uses no API that only one runtime has", () => {
    const imported = core.flatMap((file) =>
      importsIn(file).filter(({ specifier, kind }) =>
        kind !== "type" && /^(node|bun|deno|jsr):|^bun$/.test(specifier)
      )
        .map(({ specifier }) => `${file} imports ${specifier}`)
    );
    expect(imported).toEqual([]);
    expect(found(core, /(?<![.\w$])(Bun|Deno|process)\./)).toEqual([]);
    expect(found(core.filter((file) => file !== USES_BUFFER), /(?<![.\w$])Buffer\b/)).toEqual([]);
  });

  test("the library loads the runtime adapters only with import()", () => {
    const wrong = CORE.filter((file) => !isAdapter(file)).flatMap((file) =>
      importedFiles(file, ["static"]).filter(isAdapter).map((target) => `${file} imports ${target}`)
    );
    expect(wrong).toEqual([]);
  });

  test("the library imports npm packages only in allowlisted files", () => {
    const wrong: string[] = [];
    for (const file of core) {
      const door = DOORS.find((each) => each.file === file)?.packages ?? [];
      for (const { specifier, kind } of importsIn(file)) {
        if (kind === "type" || specifier.startsWith(".")) continue;
        // Hooks must use the application's own copy of React, so a copy from `npm:` would not help.
        if (file === "src/addons/react/mod.ts" && specifier === "react") continue;
        if (file === "src/addons/vue/mod.ts" && specifier === "vue") continue;
        if (file === "src/addons/ai/react/mod.ts" && ["react", "@ai-sdk/react"].includes(specifier)) continue;
        const name = specifier.replace(/^npm:/, "").split("/").slice(0, specifier.includes("@") ? 2 : 1).join(
          "/",
        );
        if (!door.includes(name)) wrong.push(`${file} imports ${specifier}`);
        else if (kind === "static") {
          wrong.push(`${file} imports ${specifier} statically, so it cannot fall back to npm:`);
        }
      }
    }
    expect(wrong).toEqual([]);
  });

  test("the library does not use the global clock, Math.random or the console directly", () => {
    const others = CORE.filter((file) => !SURROUNDINGS.some((each) => each.file === file));
    const pattern =
      /(?<![.\w$])(console\.|Date\.now|new Date\(\)|Math\.random|setTimeout|setInterval|performance\.now)/;
    expect(found(others, pattern)).toEqual([]);
  });

  test.each(["raft core", "raft state"])(
    "the library uses no promises, clock, random numbers or logger in the %s",
    (room) => {
      const raft = CORE.filter((file) => roomOf(file) === room);
      expect(raft.length).toBeGreaterThan(0);
      expect(found(raft, /\b(await|async|Promise|Clock|Random|Logger)\b/)).toEqual([]);
    },
  );

  test("every file that is listed as an exception to the import rules exists", () => {
    expect([...DOORS, ...SURROUNDINGS].map(({ file }) => file).filter((file) => !exists(file))).toEqual([]);
  });
});
