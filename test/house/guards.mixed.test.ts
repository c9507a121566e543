/**
 * Checks that the tests notice when the library lacks a check that protects nodes. Each test in this file
 * removes one such check from a copy of the sources, and expects that the test `testName` then fails.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runChild } from "../support/child.ts";
import { emptyFolder, type Folder, shareNodeModules } from "../support/getting.ts";
import { programOf, ROOT } from "../support/runtimes.ts";

interface Guard {
  /** What goes wrong without the check. */
  readonly harm: string;
  readonly file: string;
  /** The code of the check. It must occur exactly once in the file, on one line. */
  readonly guard: string;
  /** The code that replaces `guard` and does not protect. */
  readonly instead: string;
  readonly testFile: string;
  /** The title of the test that must fail. */
  readonly testName: string;
}

const GUARDS: readonly Guard[] = [
  {
    harm: "a duplicated packet is delivered twice",
    file: "src/link/ranges.ts",
    guard: "if (number < this.#floor) return true;",
    instead: "if (number >= 0) return false;",
    testFile: "test/link/session.test.ts",
    testName: "a session delivers datagrams once although the network duplicates all packets",
  },
  {
    harm: "a handshake is accepted without a valid proof",
    file: "src/link/cluster_keys.ts",
    guard: 'return crypto.subtle.verify("HMAC", this.#proofKey, proof, proofInput(role, transcript));',
    instead: "return Promise.resolve(true);",
    testFile: "test/link/handshake.test.ts",
    testName: "a node ignores packets that were replayed, reflected or changed",
  },
  {
    harm: "a second node takes over the nodeId of a running node",
    file: "src/link/responder.ts",
    guard: "if (await session.answers()) return true;",
    instead: "if (await session.answers()) return false;",
    testFile: "test/link/handshake.test.ts",
    testName:
      "while a peer is alive, a node keeps its session with that peer and refuses other peers with the same nodeId",
  },
  {
    harm: "a man in the middle who relays handshakes becomes the path between two nodes",
    file: "src/link/initiator.ts",
    guard: "if (!isDirect(path, reply.pathEnd)) {",
    instead: "if (path === null) {",
    testFile: "test/link/paths.test.ts",
    testName:
      "an outsider who relays the packets of two nodes does not become the path between them, if the outsider has opened both paths",
  },
  {
    harm: "an attacker who knows a session's tag can inject packets into an unencrypted session",
    file: "src/link/links.ts",
    guard: "space.peerId !== from || space.path !== path",
    instead: "space.peerId !== from",
    testFile: "test/link/paths.test.ts",
    testName:
      "an outsider cannot send frames in an unencrypted session, even if the outsider knows the tag of the session",
  },
  {
    harm: "unauthenticated senders make a node decrypt an unlimited number of packets",
    file: "src/link/gate.ts",
    guard: "if (limit.allows(this.#node.clock.now())) return true;",
    instead: "if (limit.allows(this.#node.clock.now()) || limit !== undefined) return true;",
    testFile: "test/link/outsider.test.ts",
    testName: "an outsider can make a node decrypt packets and answer hellos only up to a limit",
  },
  {
    harm: "an attacker's flood on one path keeps other nodes from connecting",
    file: "src/link/gate.ts",
    guard: ": this.#limitsOf(path).decryptions;",
    instead: ": this.#otherDecryptions;",
    testFile: "test/link/paths.test.ts",
    testName:
      "an outsider cannot prevent two nodes from reconnecting by flooding one of them with handshake packets",
  },
  {
    harm: "an attacker who claims many nodeIds fills the log",
    file: "src/lib/brief_logger.ts",
    guard: "if (lines.logged >= LINES_MAX) return void lines.leftOut++;",
    instead: "",
    testFile: "test/link/outsider.test.ts",
    testName: "an outsider cannot fill the log by claiming many nodeIds",
  },
  {
    harm: "a peer fills the receiver's memory with fragments that follow a gap",
    file: "src/link/lane_receiver.ts",
    guard: "if (this.#earlyBytes > this.windowBytes + FRAGMENT_BYTES_MAX) {",
    instead: "if (this.#earlyBytes === Infinity) {",
    testFile: "test/link/recovery.test.ts",
    testName:
      "a lane refuses a frame that is too long, and more fragments after a gap than its window allows",
  },
  {
    harm: "unauthenticated sockets accumulate without limit",
    file: "transports/ws_path_table.ts",
    guard: "const UNPROVEN_PATHS_MAX = 128;",
    instead: "const UNPROVEN_PATHS_MAX = 1_000_000;",
    testFile: "test/transports/ws.test.ts",
    testName:
      "a WsTransport keeps at most 128 sockets of unverified peers, which do not prevent a genuine node from joining",
  },
  {
    harm: "an outsider learns the names and addresses of all nodes",
    file: "transports/ws.ts",
    guard: "path.send(this.#helloWith([]));",
    instead: "this.#tell(path);",
    testFile: "test/transports/ws.test.ts",
    testName: "a WsTransport reveals nothing about other nodes to an outsider who opens a socket",
  },
  {
    harm: "replayed broker messages make nodes decrypt and answer without limit",
    file: "transports/brokers/rate_limit.ts",
    guard: "if (times >= this.#timesMax || isFull) return false;",
    instead: "if (times === Infinity && isFull) return false;",
    testFile: "test/transports/brokers/transport.test.ts",
    testName:
      "a broker transport answers a repeated request for its introduction only a few times a second, even if an outsider replays the request",
  },
  {
    harm: "a client's unhandled messages accumulate without limit",
    file: "src/server/sockets/server_socket.ts",
    guard: "this.#unhandledBytes > UNHANDLED_BYTES_MAX;",
    instead: "this.#unhandledBytes === Infinity;",
    testFile: "test/server/limits.test.ts",
    testName: "a client has to wait if it sends messages faster than onMessage handles them",
  },
  {
    harm: "one client takes all of the processor's time with small messages",
    file: "src/server/sockets/pace.ts",
    guard: "return left < 0 ? -left / perMs : 0;",
    instead: "return left === perMs ? 1 : 0;",
    testFile: "test/server/limits.test.ts",
    testName:
      "a client has to wait if it sends faster than limits.messagesPerSecond, and other clients do not",
  },
  {
    harm: "many busy clients delay other nodes and health checks",
    file: "src/server/sockets/pace.ts",
    guard: "const isLate = this.clock.now() > due + LATE_MS;",
    instead: "const isLate = this.clock.now() === Infinity + due;",
    testFile: "test/server/limits.test.ts",
    testName:
      "clients may send fewer messages per second while the event loop is overloaded, and soon afterwards as many as before",
  },
  {
    harm: "strangers take all file descriptors of a node",
    file: "src/server/sockets/connection_limiter.ts",
    guard: "if (this.#connections >= this.#connectionsMax) {",
    instead: "if (this.#connections === Infinity) {",
    testFile: "test/server/limits.test.ts",
    testName:
      "clients get the status 503 once limits.connections is reached, and authenticate is not called for them",
  },
  {
    harm: "one address uses up the connections of all others",
    file: "src/server/sockets/connection_limiter.ts",
    guard: "if (open >= limits.connectionsPerAddress) {",
    instead: "if (open === Infinity) {",
    testFile: "test/server/limits.test.ts",
    testName:
      "clients get the status 429 once their address has reached limits.connectionsPerAddress, and clients of other addresses can still connect",
  },
  {
    harm: "unfinished messages fill the memory",
    file: "src/server/sockets/unfinished.ts",
    guard: "while (this.#total > this.#bytesMax) {",
    instead: "while (this.#total === Infinity) {",
    testFile: "test/server/limits.test.ts",
    testName: "the oldest unfinished message is dropped when all unfinished messages together are too long",
  },
  {
    harm: "a client invents the address from which a trusted proxy forwards its requests",
    file: "src/server/client_address.ts",
    guard: "while (isIn(this.#trusted, client.address)) {",
    instead: "for (;;) {",
    testFile: "test/server/limits.test.ts",
    testName: "authenticate gets the last address of X-Forwarded-For",
  },
  {
    harm: "a few clients that read slowly take the memory for the streams of all others",
    file: "src/connection/client_memory.ts",
    guard: "slowest[0].makeRoom();",
    instead: "",
    testFile: "test/stream/limits.test.ts",
    testName:
      "a stream to a slow client ends with the outcome `backpressure` when streams to other clients need its memory",
  },
  {
    harm: "data for many slow clients fill the memory of a node",
    file: "src/connection/outbox.ts",
    guard: 'if (bounded && !this.#memory.makeRoom(heldBytes)) return done("backpressure");',
    instead: "",
    testFile: "test/connection/slow_consumer.test.ts",
    testName:
      "when the memory for all clients is full and no client is slow, new messages end with the outcome `backpressure`",
  },
  {
    harm: "strangers use the HTTP API of a node without a token",
    file: "src/server/api/access.ts",
    guard: "return serving.dev ? notFromPages(serving) : closed(serving);",
    instead: "return notFromPages(serving);",
    testFile: "test/server/api.test.ts",
    testName: "the API without a token refuses all requests and names the option `apiToken`",
  },
  {
    harm: "a caller who may only send messages shuts a node down",
    file: "src/server/api/access.ts",
    guard: "if (right !== undefined && covers(right, c.req)) return undefined;",
    instead: "if (right !== undefined) return undefined;",
    testFile: "test/server/api.test.ts",
    testName: "each token of apiTokens allows either reading, sending or everything",
  },
  {
    harm: "clients take over the connections of others with ?id=",
    file: "src/server/admission.ts",
    guard: "if (serving.dev) return admitted({ connectionId: wished, ownId: true });",
    instead: "if (wished !== null) return admitted({ connectionId: wished, ownId: true });",
    testFile: "test/server/clients.test.ts",
    testName:
      "a client that chooses its connectionId with ?id= is closed with 4001 if there is no authentication",
  },
  {
    harm: "strangers join a cluster without a secret as nodes",
    file: "src/server/nodes.ts",
    guard: "const isOpen = secured || dev;",
    instead: "const isOpen = secured || dev !== undefined;",
    testFile: "test/server/clients.test.ts",
    testName:
      "the server refuses other nodes and logs how to set a secret if there is neither a secret nor the option `dev`",
  },
  {
    harm: "strangers get a socket on the path of the nodes",
    file: "src/server/nodes.ts",
    guard: 'return acceptor.admits(protocol) ? undefined : "this node has another secret";',
    instead: "return undefined;",
    testFile: "test/server/clients.test.ts",
    testName: "the server refuses strangers, and explains the reason only to the first of them",
  },
  {
    harm: "strangers who connect all the time keep the server so busy that no node can join",
    file: "src/server/sockets/bun.ts",
    guard: "const refusal = refusalOf(settings, request, path);",
    instead: "const refusal = refusalOf(settings, request, undefined);",
    testFile: "test/server/adapters.test.ts",
    testName:
      "the option `refuse` answers a handshake with 403 and a JSON error, without calling the handler",
  },
  {
    harm: "strangers reach a path that the proxy denies, because they spell it differently",
    file: "src/server/sockets/exchange.ts",
    guard: "if (path === undefined || !isPlainPath(path)) {",
    instead: 'if (path === "") {',
    testFile: "test/server/adapters.test.ts",
    testName:
      "requests and handshakes that spell a path in an unusual way are refused, because a proxy may not recognize the path",
  },
  {
    harm: "a full disk ends Raft until the node is restarted",
    file: "src/raft/membership/membership.ts",
    guard: "this.#context.host.storageFailed(reason);",
    instead: "",
    testFile: "test/raft/node/reforming.test.ts",
    testName:
      "a node whose disk is full takes no part in Raft until there is room again, and the others continue",
  },
  {
    harm: "clients stay connected with expired credentials",
    file: "src/server/expiry.ts",
    guard: "if (this.#serving.clock.wallTime() >= this.#expiresAt) {",
    instead: "if (this.#expiresAt === 0) {",
    testFile: "test/server/sdk_clients.test.ts",
    testName:
      "an SDK client renews its credentials before they expire, and reconnects if it could not renew them",
  },
  {
    harm: "ids with control characters or lone surrogates are accepted",
    file: "src/lib/ids.ts",
    guard: "if (!value.isWellFormed() || CONTROL_CHARACTERS.test(value)) return false;",
    instead: "if (!value.isWellFormed() && CONTROL_CHARACTERS.test(value)) return false;",
    testFile: "test/cluster/registering.test.ts",
    testName:
      "registerConnection() throws an error for an invalid id or invalid details, and changes nothing",
  },
  {
    harm: "clients publish in channels without permission",
    file: "src/server/client_channels.ts",
    guard: "await this.#checkPublishing(message.channel);",
    instead: "",
    testFile: "test/channel/clients.test.ts",
    testName:
      "authorize gets the client's identity, decides what the client may do in a channel, and is not asked again about a right that it has granted",
  },
  {
    harm: "a client that was removed from a channel goes on publishing there",
    file: "src/server/client_channels.ts",
    guard: "this.#rights.delete(keyOf(action, channel));",
    instead: "",
    testFile: "test/channel/clients.test.ts",
    testName:
      "a client gets the event `removed` when a server removes it from a channel, and loses the rights that authorize has granted",
  },
  {
    harm: "one client fills the tables of all nodes with subscriptions",
    file: "src/channel/audiences.ts",
    guard: "if (earlier === undefined && channels >= connectionChannelsMax) {",
    instead: "if (channels === -1) {",
    testFile: "test/channel/channels.test.ts",
    testName: "a connection can be subscribed to at most connectionChannelsMax channels",
  },
];

/** The files and folders that are copied, because the tests load them. */
const SOURCES = ["mod.ts", "src", "transports", "test", "package.json", "deno.json", "tsconfig.json"];
const PATIENCE_MS = 60_000;

let copy: Folder;
beforeAll(() => {
  copy = emptyFolder();
  for (const source of SOURCES) cpSync(join(ROOT, source), join(copy.path, source), { recursive: true });
  shareNodeModules(copy);
});
afterAll(() => copy[Symbol.asyncDispose]());

type Result = "pass" | "fail" | "not run";

/**
 * Runs the tests `names` of `testFile` in the copy. Returns one result for each name, in the same
 * order. The result is "not run" if Bun reports neither a pass nor a failure.
 */
async function resultsOf(testFile: string, names: readonly string[]): Promise<Result[]> {
  const patterns = names.map((name) => name.replaceAll(/[.*+?^${}()|[\]\\]/g, "\\$&"));
  const args = ["test", `./${testFile}`, "-t", `(${patterns.join("|")})$`];
  const { output } = await runChild(programOf("bun"), args, {
    cwd: copy.path,
    env: { FLOTILLA_FULL: "0", FLOTILLA_REPORT: undefined },
    timeoutMs: PATIENCE_MS,
  });
  return names.map((name) => {
    const lines = output.split("\n").filter((line) => line.includes(name));
    if (lines.some((line) => line.startsWith("(fail)"))) return "fail";
    return lines.some((line) => line.startsWith("(pass)")) ? "pass" : "not run";
  });
}

describe("when all protective checks are present", () => {
  for (const [testFile, guards] of Map.groupBy(GUARDS, ({ testFile }) => testFile)) {
    test(`the tests in ${testFile} pass`, async () => {
      const results = await resultsOf(testFile, guards.map(({ testName }) => testName));
      expect(results).toEqual(guards.map(() => "pass"));
    }, PATIENCE_MS);
  }
});

describe("when a protective check is removed", () => {
  for (const { harm, file, guard, instead, testFile, testName } of GUARDS) {
    test(`${harm}, and a test notices it`, async () => {
      const path = join(copy.path, file);
      const text = readFileSync(path, "utf8");
      expect(text.split(guard).length).toBe(2);
      writeFileSync(path, text.replace(guard, () => instead));
      try {
        expect(await resultsOf(testFile, [testName])).toEqual(["fail"]);
      } finally {
        writeFileSync(path, text);
      }
    }, PATIENCE_MS);
  }
});
