/** The lines that `guards.mixed.test.ts` removes from the library, each with the test that must then fail. */

export interface Guard {
  /** What goes wrong without the guard. */
  readonly harm: string;
  readonly file: string;
  /** The source text of the check. This text must be on a single line and occur exactly once in `file`. */
  readonly guard: string;
  /** The code that replaces `guard` to disable it. */
  readonly instead: string;
  readonly testFile: string;
  /** The title of the test that must fail. It should fail quickly, and not by a timeout. */
  readonly testName: string;
}

/** Checks that protect nodes against attackers and overload. */
const PROTECTIONS: readonly Guard[] = [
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
    testName: "a node refuses a new peer that has the same nodeId as a live peer",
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
    testName: "a node rate-limits an outsider's handshake packets",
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
    testName: "a lane enforces its receive window and its maximum frame size",
  },
  {
    harm: "a packet that waits in a socket is overwritten by the next packet",
    file: "transports/ws_path.ts",
    guard: " && this.#socket.bufferedBytes === 0",
    instead: "",
    testFile: "test/transports/ws_sockets.test.ts",
    testName: "both ends of a path reuse a packet's buffer, but only after the socket has written the packet",
  },
  {
    harm: "unauthenticated sockets accumulate without limit",
    file: "transports/ws_path_table.ts",
    guard: "const UNPROVEN_PATHS_MAX = 128;",
    instead: "const UNPROVEN_PATHS_MAX = 1_000_000;",
    testFile: "test/transports/ws.test.ts",
    testName: "a genuine node can join a WsTransport that has reached its limit of 128 unverified sockets",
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
    testName: "a broker transport rate-limits its answers when an attacker replays a discovery request",
  },
  {
    harm: "a client's unhandled messages accumulate without limit",
    file: "src/server/sockets/server_socket.ts",
    guard: "this.#unhandledBytes > UNHANDLED_BYTES_MAX;",
    instead: "this.#unhandledBytes === Infinity;",
    testFile: "test/server/limits.test.ts",
    testName:
      "the server applies backpressure to a client that sends messages faster than onMessage handles them",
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
    harm: "one client blocks a node for seconds with messages that are slow to handle",
    file: "src/server/sockets/pace.ts",
    guard: "Math.min(now, this.#lateAt)",
    instead: "Math.min(now, Infinity)",
    testFile: "test/server/limits.test.ts",
    testName: "a client has to wait if its messages block the event loop, and other clients do not",
  },
  {
    harm: "many busy clients delay other nodes and health checks",
    file: "src/server/sockets/pace.ts",
    guard: "const isLate = this.#clock.now() > this.#lateAt;",
    instead: "const isLate = this.#clock.now() === Infinity;",
    testFile: "test/server/limits.test.ts",
    testName:
      "the client message rate limit is lowered while the event loop is overloaded, and recovers soon afterwards",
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
    testName:
      "the oldest unfinished message is dropped when the total size of unfinished messages exceeds the limit",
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
      "a slow client's stream ends with `backpressure` when the node needs the memory for another client's stream",
  },
  {
    harm: "data for many slow clients fill the memory of a node",
    file: "src/connection/outbox.ts",
    guard: 'if (bounded && !this.#memory.makeRoom(heldBytes)) return done("backpressure");',
    instead: "",
    testFile: "test/connection/slow_consumer.test.ts",
    testName:
      "when the shared client memory is full and no client is slow, new messages end with the outcome `backpressure`",
  },
  {
    harm: "strangers use the HTTP API of a node without a token",
    file: "src/server/api/access.ts",
    guard: "return serving.dev ? notFromPages(serving) : closed(serving);",
    instead: "return notFromPages(serving);",
    testFile: "test/server/api.test.ts",
    testName: "with no token configured, the API refuses all requests with an error that mentions `apiToken`",
  },
  {
    harm: "a caller who may only send messages shuts a node down",
    file: "src/server/api/access.ts",
    guard: "if (right !== undefined && covers(right, c.req)) return undefined;",
    instead: "if (right !== undefined) return undefined;",
    testFile: "test/server/api.test.ts",
    testName: "each token in apiTokens allows only requests within its scope: `read`, `send` or `all`",
  },
  {
    harm: "clients take over the connections of others with ?id=",
    file: "src/server/admission.ts",
    guard: "if (serving.dev) return admitted({ connectionId: wished, ownId: true });",
    instead: "if (wished !== null) return admitted({ connectionId: wished, ownId: true });",
    testFile: "test/server/clients.test.ts",
    testName:
      "a client that chooses its connectionId with ?id= is closed with 4001 if neither `authenticate` nor `dev` is set",
  },
  {
    harm: "strangers join a cluster without a secret as nodes",
    file: "src/server/nodes.ts",
    guard: "const isOpen = secured || dev;",
    instead: "const isOpen = secured || dev !== undefined;",
    testFile: "test/server/clients.test.ts",
    testName:
      "without a secret or the `dev` option, the server refuses other nodes and logs how to set a secret",
  },
  {
    harm: "strangers get a socket on the path of the nodes",
    file: "src/server/nodes.ts",
    guard: 'return acceptor.admits(protocol) ? undefined : "this node has another secret";',
    instead: "return undefined;",
    testFile: "test/server/clients.test.ts",
    testName:
      "when many peers connect at once with a wrong secret, only a few of them get the reason for the refusal",
  },
  {
    harm: "strangers who connect all the time keep the server so busy that no node can join",
    file: "src/server/sockets/bun.ts",
    guard: "const refusal = refusalOf(settings, request, path);",
    instead: "const refusal = refusalOf(settings, request, undefined);",
    testFile: "test/server/adapters.test.ts",
    testName: "a handshake that the `refuse` callback rejects gets a 403 and never reaches the handler",
  },
  {
    harm: "strangers reach a path that the proxy denies, because they spell it differently",
    file: "src/server/sockets/exchange.ts",
    guard: "if (path === undefined || !isPlainPath(path)) {",
    instead: 'if (path === "") {',
    testFile: "test/server/adapters.test.ts",
    testName:
      "requests and handshakes with a non-canonical path are refused, because they could bypass a proxy's path rules",
  },
  {
    harm: "a full disk ends Raft until the node is restarted",
    file: "src/raft/membership/membership.ts",
    guard: "this.#context.host.storageFailed(reason);",
    instead: "",
    testFile: "test/raft/node/reforming.test.ts",
    testName:
      "a node whose disk is full takes no part in Raft until space is freed, and the other nodes continue",
  },
  {
    harm: "clients stay connected with expired credentials",
    file: "src/server/expiry.ts",
    guard: "if (this.#serving.clock.wallTime() >= this.#expiresAt) {",
    instead: "if (this.#serving.clock.wallTime() >= this.#expiresAt) { return;",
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
    guard: "await this.#checkPublishing(channel);",
    instead: "",
    testFile: "test/channel/clients.test.ts",
    testName: "a node caches the grants of `authorize()`, but not its refusals",
  },
  {
    harm: "a client that was removed from a channel goes on publishing there",
    file: "src/server/client_rights.ts",
    guard: "this.#rights.delete(keyOf(action, channel));",
    instead: "",
    testFile: "test/channel/clients.test.ts",
    testName: "removing a client from a channel clears the client's cached permissions for that channel",
  },
  {
    harm: "strangers block a node with a request body in one-byte chunks",
    file: "src/server/sockets/upload.ts",
    guard: "if (chunksLeft < 0) return this.#onGiveUp?.();",
    instead: "",
    testFile: "test/server/limits.test.ts",
    testName: "the server gives up discarding a long body only if its chunks are smaller than 512 bytes",
  },
  {
    harm: "strangers block a node with pipelined requests",
    file: "src/server/sockets/node.ts",
    guard: "if (count > PIPELINED_MAX) return void socket.destroy();",
    instead: "",
    testFile: "test/server/limits.test.ts",
    testName: "a connection may pipeline 50 requests again and again, but is closed if it pipelines 1,000",
  },
  {
    harm: "strangers block a node with invalid percent-encoding",
    file: "src/server/admission.ts",
    guard: "decoded(request.url) === undefined",
    instead: "false",
    testFile: "test/server/limits.test.ts",
    testName: "a client is refused if its URL has many parameters with invalid percent-encoding",
  },
  {
    harm: "strangers block a node on Bun with pipelined requests",
    file: "src/server/sockets/bun.ts",
    guard: "if (pause !== undefined) await pause;",
    instead: "",
    testFile: "test/server/limits.test.ts",
    testName: "timers still fire while a client pipelines requests",
  },
  {
    harm: "a client fills the memory of a node on Bun with pongs",
    file: "src/server/sockets/server_socket.ts",
    guard: "if (this.#bufferedPongs > BUFFERED_PONGS_MAX) this.terminate();",
    instead: "",
    testFile: "test/server/limits.test.ts",
    testName: "terminates a client that sends pings and never reads the pongs",
  },
  {
    harm: "clients block a node with oversized credentials",
    file: "src/client_protocol.ts",
    guard: 'if (frame.byteLength > RENEWAL_BYTES_MAX) throw malformed("its credentials are too long");',
    instead: "",
    testFile: "test/channel/rights.test.ts",
    testName: "a client is closed with 1002 if its new credentials are longer than a URL may be",
  },
  {
    harm: "clients block a node with oversized subscribe requests",
    file: "src/server/client_channels.ts",
    guard: "if (data.length <= REQUEST_CHARACTERS_MAX) return data;",
    instead: "return data;",
    testFile: "test/channel/bad_input.test.ts",
    testName: "a node refuses an oversized subscribe request without parsing its JSON",
  },
  {
    harm: "clients block a node with oversized error replies",
    file: "src/server/clients.ts",
    guard: "checkErrorLength(data);",
    instead: "",
    testFile: "test/server/sdk_clients.test.ts",
    testName: "an SDK client is closed with 1002 when it replies with an oversized error",
  },
  {
    harm: "a client stays in a forbidden channel by renewing its credentials again and again",
    file: "src/server/expiry.ts",
    guard: "< SAVED_RENEWALS_MAX",
    instead: "< Infinity",
    testFile: "test/channel/rights.test.ts",
    testName:
      "a client loses a forbidden subscription even if it renews its credentials faster than authorize() answers",
  },
  {
    harm: "a client with short-lived credentials stays in a forbidden channel while authorize is slow",
    file: "src/server/client_rights.ts",
    guard: "now() > deadline",
    instead: "now() > Infinity",
    testFile: "test/channel/rights.test.ts",
    testName:
      "a client that has lost the right `subscribe` is closed even if it renews its credentials faster than authorize answers",
  },
  {
    harm: "a client survives user().close() in an unfinished handshake",
    file: "src/channel/user_closer.ts",
    guard: "this.#recentCloses.add(userId, { code, reason });",
    instead: "",
    testFile: "test/channel/revocation.test.ts",
    testName: "user().close() refuses a client whose authenticate is still running, on any node",
  },
  {
    harm: "a client undoes remove() with an unfinished renewal",
    file: "src/server/expiry.ts",
    guard: "this.#removals.push(removed);",
    instead: "",
    testFile: "test/channel/revocation.test.ts",
    testName: "a renewal that began before remove() grants all its channels except the removed ones",
  },
  {
    harm: "a client keeps its connectionId after its credentials have expired",
    file: "src/server/expiry.ts",
    guard: "if (admission.identity.connectionId !== identity.connectionId) return;",
    instead: "",
    testFile: "test/channel/rights.test.ts",
    testName: "a signed-in client cannot extend its session by renewing with anonymous credentials",
  },
  {
    harm: "one client blocks a node with requests for the members of a large channel",
    file: "src/server/client_channels.ts",
    guard: "this.#membersInTurn(textOf(data))",
    instead: "this.#members(textOf(data))",
    testFile: "test/channel/bad_input.test.ts",
    testName: "a node answers only one of a client's members() calls per event loop turn",
  },
  {
    harm: "clients without any rights fill a node's memory with requests that wait for authorize",
    file: "src/channel/request_load.ts",
    guard: "excess >= 0",
    instead: "excess === Infinity",
    testFile: "test/channel/bad_input.test.ts",
    testName: "an overloaded node refuses the publish requests of a client that floods it",
  },
  {
    harm: "an attacker with many connections fills a node's memory with requests that wait for authorize",
    file: "src/channel/request_load.ts",
    guard: " / 2 ** (excess / this.#halvingRequests)",
    instead: "",
    testFile: "test/channel/bad_input.test.ts",
    testName: "the more clients flood a node, the fewer requests it takes from each, down to 16",
  },
  {
    harm: "clients without any rights overload a node with requests for member lists",
    file: "src/server/client_channels.ts",
    guard: "await checkRight();",
    instead: "",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "a node refuses the members() calls of a client without rights at once, instead of queuing them",
  },
  {
    harm: "clients fill a node's memory by repeating one slow request",
    file: "src/server/replies.ts",
    guard: "if (isAnswered) return frame;",
    instead: "return frame;",
    testFile: "test/server/sdk_clients.test.ts",
    testName:
      "only the latest retry of a request waits for the reply, so that retries cannot fill a node's memory",
  },
  {
    harm: "a client blocks a node with a burst of short publications in a large channel",
    file: "src/router/publisher.ts",
    guard: "this.#turnCopies >= TURN_COPIES",
    instead: "this.#turnCopies === -1",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "a node spreads a burst of publications in a large channel over several turns, in order (publisher on a)",
  },
  {
    harm: "clients that keep joining and leaving many channels fill a node's memory with waiting events",
    file: "src/channel/feeds.ts",
    guard: "this.#nodeOffset += bytes;",
    instead: "",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "the waiting presence events of all channels share one limit, and a watcher of many gets one `missed` frame",
  },
  {
    harm: "clients that keep joining and leaving a large channel fill a node's memory with waiting events",
    file: "src/channel/feeds.ts",
    guard: "watcher.position = end;",
    instead: "",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "a watcher that falls megabytes behind a channel's presence events skips them, and gets a `missed` frame",
  },
  {
    harm: "clients with many channels block a node by renewing their credentials",
    file: "src/server/client_channels.ts",
    guard: "const UNPACED_CHANNELS = 16;",
    instead: "const UNPACED_CHANNELS = Infinity;",
    testFile: "test/channel/bad_input.test.ts",
    testName: "after a renewal of credentials, a node checks a client's 1,000 channels over several turns",
  },
  {
    harm: "clients with many channels fill a node's memory by renewing their credentials again and again",
    file: "src/server/client_channels.ts",
    guard: "const PACED_JOBS_MAX = SAVED_RENEWALS_MAX;",
    instead: "const PACED_JOBS_MAX = Infinity;",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "a client that renews its credentials faster than the node checks its channels is closed with 1011",
  },
  {
    harm: "hundreds of clients block a node by sending a burst of messages at the same time",
    file: "src/server/sockets/pace.ts",
    guard: "this.#isTurnOver = this.#clock.now() > this.#lateAt;",
    instead: "",
    testFile: "test/server/limits.test.ts",
    testName: "further messages wait for later turns, in order",
  },
  {
    harm: "clients whose identities list many channels block a node by connecting at the same time",
    file: "src/channel/channels.ts",
    guard: "yield subscriptions;",
    instead: "yield 0;",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "if clients whose identities list 1,000 channels connect at once, a node admits them over several turns",
  },
  {
    harm: "clients with many channels block a node by disconnecting at the same time",
    file: "src/channel/channels.ts",
    guard: "yield before - count();",
    instead: "yield 0;",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "if clients with 1,000 channels each disconnect at once, a node unregisters them over several turns",
  },
  {
    harm: "clients that connect and disconnect in a loop fill a node's memory with their old subscriptions",
    file: "src/channel/channels.ts",
    guard: "this.#closeJobs.extend(1);",
    instead: "",
    testFile: "test/channel/bad_input.test.ts",
    testName: "closed connections leave their channels at least as fast as the application adds new ones",
  },
  {
    harm: "clients with many channels block a node by replacing their connections at the same time",
    file: "src/cluster/manager.ts",
    guard: "this.#channels.replaced(connection);",
    instead: "this.#channels.closed(connection);",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "if clients with 1,000 channels each are replaced at once, they leave their channels over several turns",
  },
  {
    harm: "clients that send requests and never read fill a node's memory with replies",
    file: "src/connection/outbox.ts",
    guard: "this.#memory.makeRoom(frame.byteLength + MESSAGE_MEMORY_BYTES);",
    instead: "",
    testFile: "test/cluster/manager.test.ts",
    testName: "replies that wait for a client that never reads count towards `clientBytesMax`",
  },
  {
    harm: "the members of a large channel block a node and fill its memory by asking for the member list",
    file: "src/channel/member_lists.ts",
    guard: "await this.#lastTexts.get(name)?.catch(() => {});",
    instead: "",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "clients that ask for the members of a channel without presence in one turn share a few queries",
  },
  {
    harm: "clients block a node by repeatedly starting and ending the only watch of a large channel",
    file: "src/channel/presence.ts",
    guard: "this.#unwatched.add(channel, this.#clock.now());",
    instead: "this.#watches.delete(channel);",
    testFile: "test/channel/channels.test.ts",
    testName: "a node reads a channel's members once per turn, however often its only watcher comes and goes",
  },
  {
    harm: "a client that keeps joining and leaving fills the queues of slower members",
    file: "src/server/recent_leaves.ts",
    guard: "< LEAVES_MAX",
    instead: "< Infinity",
    testFile: "test/channel/bad_input.test.ts",
    testName:
      "a slow member stays connected while another client joins and leaves the channel 10,000 times a second",
  },
  {
    harm: "one client fills the tables of all nodes with subscriptions",
    file: "src/channel/audiences.ts",
    guard: "if (earlier === undefined && channels >= connectionChannelsMax) {",
    instead: "if (channels === -1) {",
    testFile: "test/channel/channels.test.ts",
    testName: "a connection can be subscribed to at most connectionChannelsMax channels",
  },
  {
    harm: "many connections fill a node's memory with subscriptions",
    file: "src/server/client_channels.ts",
    guard: "if (isExtra && this.#serving.channels.isFull) {",
    instead: 'if (isExtra && channel === "") {',
    testFile: "test/channel/bad_input.test.ts",
    testName: "a node with nodeSubscriptionsMax subscriptions lets each client subscribe to only 16 channels",
  },
  {
    harm: "many connections fill a node's memory with cached rights",
    file: "src/server/client_rights.ts",
    guard: "RIGHTS_MAX, OWN_RIGHTS + fitting);",
    instead: "RIGHTS_MAX);",
    testFile: "test/channel/bad_input.test.ts",
    testName: "clients share one budget for cached rights, and each client can always cache 64",
  },
];

/** Lines of code on which the guarantees in README.md depend. */
const GUARANTEES: readonly Guard[] = [
  // --- Messages ---
  {
    harm: "messages arrive out of order if the network reorders packets",
    file: "src/link/lane_receiver.ts",
    guard: "this.#keepEarly(fragment);",
    instead: "this.#take(fragment);",
    testFile: "test/link/recovery.test.ts",
    testName:
      "a lane delivers each frame once and in order, within its window, despite loss, duplication, reordering and new paths",
  },
  {
    harm: "a message that a node sends again arrives twice",
    file: "src/link/lane_receiver.ts",
    guard: "if (fragment.sequence < this.#next || this.#early.has(fragment.sequence)) return;",
    instead: "",
    testFile: "test/link/recovery.test.ts",
    testName:
      "a lane delivers each frame once and in order, within its window, despite loss, duplication, reordering and new paths",
  },
  {
    harm: "a message to a client that has moved overtakes earlier messages",
    file: "src/router/flows.ts",
    guard: "if (flow.inFlight > 0) {",
    instead: "if (false) {",
    testFile: "test/router/moving.test.ts",
    testName: "a new message does not overtake messages in flight when the client moves to the sending node",
  },
  {
    harm: "a message that may have arrived is sent again to the client's new node",
    file: "src/router/peer_calls.ts",
    guard: 'for (const call of sent) this.#answered(call, "node-lost");',
    instead: 'for (const call of sent) this.#answered(call, "unsent");',
    testFile: "test/router/moving.test.ts",
    testName: "queued messages follow a client to its new node, in order, when the old node is lost",
  },
  {
    harm: "onMessage gets a client's next message before it has handled the previous one",
    file: "src/server/clients.ts",
    guard: "this.#options.concurrency ?? 1",
    instead: "this.#options.concurrency ?? Infinity",
    testFile: "test/server/clients.test.ts",
    testName: "the messages of a client are handled in order, one after the other",
  },
  {
    harm: "messages that the SDK has queued arrive out of order",
    file: "src/client/send_queue.ts",
    guard: "this.#waiting.set(send, bytes);",
    instead: "this.#waiting = new Map([[send, bytes], ...this.#waiting]);",
    testFile: "test/client/client.test.ts",
    testName: "messages and requests sent from `onConnect` go out before the client's queued messages",
  },

  // --- Outcomes ---
  {
    harm: "a message counts as `delivered` while it is still in the socket's buffer",
    file: "src/connection/outbox.ts",
    guard: 'if (this.#handed.size === 0 && bufferedBytes === 0) return this.#settle(entry, "delivered");',
    instead: 'return this.#settle(entry, "delivered");',
    testFile: "test/connection/outbox.test.ts",
    testName: "an outbox reports `delivered` when the last byte of a message has left the socket's buffer",
  },
  {
    harm: "the outcome says that a message has not arrived, although it may still arrive",
    file: "src/router/flows.ts",
    guard: 'sent ? "timeout" : call.unsent',
    instead: '"backpressure"',
    testFile: "test/router/routing.test.ts",
    testName:
      "a message to a client that does not read ends with the outcome `timeout` at the call's deadline",
  },

  // --- Requests ---
  {
    harm: "a node does not recognize a repeated request",
    file: "src/server/replies.ts",
    guard: "if (known !== undefined) return frameForRetry(known, number, connectedAt);",
    instead: "",
    testFile: "test/server/sdk_clients.test.ts",
    testName:
      "an SDK client that reconnects during a request still gets the reply, and the request is handled only once",
  },
  {
    harm: "a node handles a request again after it has forgotten the reply",
    file: "src/server/replies.ts",
    guard: "if (ageMs > 0 && connectedAt - ageMs - AGE_TOLERANCE_MS <= this.#completeSince) {",
    instead: "if (false) {",
    testFile: "test/server/sdk_clients.test.ts",
    testName:
      "a node rejects a request with `node-lost` if the request is too old to be recognized as a duplicate",
  },
  {
    harm: "the SDK repeats a request at a second node",
    file: "src/client/requests.ts",
    guard: "if (earlier.nodeId === connection.nodeId) send(connection);",
    instead: "if (true) send(connection);",
    testFile: "test/client/client.test.ts",
    testName: "a client repeats an unanswered request only if it reconnects to the same node",
  },

  // --- Streams ---
  {
    harm: "a stream fills the memory, because its source is read faster than the client reads",
    file: "src/stream/leg.ts",
    guard: "return inFlight === 0 || inFlight + weightOf(bytes, 1) <= this.#windowBytes;",
    instead: "return true;",
    testFile: "test/stream/flow.test.ts",
    testName:
      "a stream stops reading its source when the client reads nothing, and ends with the outcome `timeout` (delivery: chunks)",
  },
  {
    harm: "a node passes on a damaged stream as complete",
    file: "src/stream/receiver.ts",
    guard: "this.#checksum.value !== checksum",
    instead: "false",
    testFile: "test/stream/peer.test.ts",
    testName: "a wrong checksum or invalid UTF-8 text ends only the stream in which it arrived",
  },
  {
    harm: "the SDK accepts a damaged stream",
    file: "src/client/incoming.ts",
    guard: "this.#checksum.value !== checksum",
    instead: "false",
    testFile: "test/client/streams.test.ts",
    testName:
      "a stream fails for its reader when its checksum is wrong, and the client cancels it with that reason",
  },
  {
    harm: "the words of a language model wait until a chunk is full",
    file: "src/stream/cutter.ts",
    guard: "if (cutter.pendingBytes > 0 && timer === undefined) flushIn(FILL_MS, controller);",
    instead: "",
    testFile: "test/stream/pauses.test.ts",
    testName: "openStream() sends written data at once, without waiting for more data",
  },

  // --- Channels and presence ---
  {
    harm: "a new subscriber misses what is published right after it has subscribed",
    file: "src/channel/channels.ts",
    guard: "await this.#audiences.confirmed(channelAudience(name));",
    instead: "",
    testFile: "test/channel/channels.test.ts",
    testName:
      "once add() has resolved, the subscriber gets the next publication from another node, even over a slow link",
  },
  {
    harm: "a subscriber on a node that has just started misses publications",
    file: "src/channel/channels.ts",
    guard: "if (this.#context.directory.joining) await this.#context.joined();",
    instead: "",
    testFile: "test/channel/channels.test.ts",
    testName: "once add() has resolved, the subscriber gets publications even if its node has just started",
  },
  {
    harm: "`unknown` is 0 although a node has not answered",
    file: "src/router/publisher.ts",
    guard: "{ connections: 0, unknown: 1 }",
    instead: "{ connections: 0, unknown: 0 }",
    testFile: "test/channel/channels.test.ts",
    testName: "publish() counts a node with subscribers as `unknown` if the node does not answer",
  },
  {
    harm: "`unknown` is 0 although a node had no memory for some subscribers",
    file: "src/router/publisher.ts",
    guard: 'if (outcome === "backpressure") this.unknown = 1;',
    instead: "",
    testFile: "test/channel/channels.test.ts",
    testName: "publish() counts a node as `unknown` if the node is still waiting for memory at the deadline",
  },
  {
    harm: "an SDK client that has moved gets a publication twice",
    file: "src/client/client.ts",
    guard: "if (!this.#seen.add(frame)) return;",
    instead: "",
    testFile: "test/client/channels.test.ts",
    testName: "a client drops duplicate and out-of-order publications from the same node",
  },
  {
    harm: "SDK clients do not learn that they missed publications during a partition",
    file: "src/channel/channels.ts",
    guard: "new Audiences(context, () => this.#reportMissed())",
    instead: "new Audiences(context, () => {})",
    testFile: "test/channel/channels.test.ts",
    testName: "when a partition ends, subscribed SDK clients learn that they may have missed publications",
  },
  {
    harm: "a user with two pages joins twice",
    file: "src/channel/attendance.ts",
    guard: "if (!wasInChannel && isNews)",
    instead: "if (isNews)",
    testFile: "test/channel/channels.test.ts",
    testName: "a channel reports one `join` and one `leave` for a user with two connections",
  },
  {
    harm: "a user leaves although another page of the user is still open",
    file: "src/channel/attendance.ts",
    guard: "if (!this.#isInChannel(member))",
    instead: "if (!this.#hasGracePeriod(member))",
    testFile: "test/channel/channels.test.ts",
    testName: "a channel reports one `join` and one `leave` for a user with two connections",
  },
  {
    harm: "a user who reconnects at once leaves and joins again",
    file: "src/channel/attendance.ts",
    guard: "|| this.#hasGracePeriod(member)",
    instead: "|| false",
    testFile: "test/channel/channels.test.ts",
    testName:
      "a member that reconnects to another node within 5 s is reported neither as leaving nor as joining",
  },
  {
    harm: "any truthy result of authorize allows an action",
    file: "src/server/client_rights.ts",
    guard: "if (answer === true) return {};",
    instead: "if (answer) return {};",
    testFile: "test/channel/rights.test.ts",
    testName: "a client is refused, and the node logs an error, if authorize returns an empty array",
  },
  {
    harm: "an action is allowed if authorize throws",
    file: "src/server/client_rights.ts",
    guard: "throw this.#failure(action, name, thrown);",
    instead: "return {};",
    testFile: "test/channel/clients.test.ts",
    testName: "a client gets an error when authorize throws, and can try again",
  },
  {
    harm: "clients may use all channels of a server without authorize",
    file: "src/server/client_rights.ts",
    guard: "if (this.#serving.dev) return {};",
    instead: "return {};",
    testFile: "test/channel/rights.test.ts",
    testName: "a client cannot subscribe if the server has neither authorize nor the option `dev`",
  },

  // --- Shutdown ---
  {
    harm: "a leaving node does not send its clients to other nodes",
    file: "src/cluster/drain.ts",
    guard: "redirects.send(connection, url, this.#deadline);",
    instead: "redirects.send(connection, undefined, this.#deadline);",
    testFile: "test/cluster/drain.test.ts",
    testName: "a leaving node redirects an SDK client even if the URL is too long for a close reason",
  },
  {
    harm: "shutdown breaks off open streams",
    file: "src/cluster/drain.ts",
    guard: "if (!outbox.open || this.#parts.streams.isBusy(outbox)) continue;",
    instead: "if (!outbox.open) continue;",
    testFile: "test/cluster/drain.test.ts",
    testName: "a leaving node lets a client's streams finish before it moves the client",
  },
  {
    harm: "shutdown does not wait for open requests",
    file: "src/cluster/drain.ts",
    guard: "if (outbox.openRequests > 0 && !isLastCall) continue;",
    instead: "",
    testFile: "test/cluster/drain.test.ts",
    testName:
      "a client with a pending request is redirected 2 s before the shutdown deadline, and still gets the reply",
  },
  {
    harm: "shutdown ends before onMessage has handled all messages",
    file: "src/cluster/drain.ts",
    guard: "this.#hasStreams() || unhandled.messages > 0",
    instead: "this.#hasStreams()",
    testFile: "test/cluster/drain.test.ts",
    testName: "shutdown waits for a message that the application is still handling",
  },

  // --- Shared state ---
  {
    harm: "a write succeeds before a majority has stored it",
    file: "src/raft/core/quorum.ts",
    guard: "return indexes[voters.size >> 1] ?? 0;",
    instead: "return indexes[0] ?? 0;",
    testFile: "test/raft/paper_5_3_replication.test.ts",
    testName: "a leader commits an entry that a majority has stored, and informs its followers",
  },
  {
    harm: "a minority elects a leader",
    file: "src/raft/core/quorum.ts",
    guard: "const needed = (voters.size >> 1) + 1;",
    instead: "const needed = voters.size >> 1;",
    testFile: "test/raft/paper_5_2_elections.test.ts",
    testName: "a candidate with 1 of 3 votes stays a candidate",
  },
  {
    harm: "a leader answers reads without checking that it is still the leader",
    file: "src/raft/core/read_index.ts",
    guard: "if (hasLease(raft)) return answerRead",
    instead: "return answerRead",
    testFile: "test/raft/scripts.test.ts",
    testName: "the core gives the results that the script test/raft/scripts/reads_wait.txt expects",
  },
  {
    harm: "a repeated write takes effect twice",
    file: "src/raft/state/replicated_state.ts",
    guard: "if (result !== undefined || sequence < session.floor) {",
    instead: "if (false) {",
    testFile: "test/raft/state/sessions.test.ts",
    testName: "a repeated command returns the remembered result and changes nothing",
  },
  {
    harm: "compareAndSet() overwrites a newer value",
    file: "src/raft/state/execute.ts",
    guard:
      'if (expected !== undefined && expected !== revision) return only({ kind: "conflict", revision });',
    instead: "",
    testFile: "test/raft/state/map.test.ts",
    testName:
      "compare-and-set writes if the key has the expected revision, and otherwise returns the actual revision",
  },
  {
    harm: "two nodes hold the same lease",
    file: "src/raft/state/execute.ts",
    guard: 'if (held !== undefined) return only({ kind: "held", holder: held.holder, token: held.token });',
    instead: "",
    testFile: "test/raft/state/leases.test.ts",
    testName: "if another holder has the lease, an attempt to acquire it returns the name of that holder",
  },
  {
    harm: "a restart loses writes although the node has a dataDir",
    file: "src/raft/storage/sqlite_keeper.ts",
    guard: "for (const entry of entries) this.#insertEntry.run(entry.index, encodeEntry(entry));",
    instead: "",
    testFile: "test/raft/storage/sqlite.test.ts",
    testName: "without `mustSync`, write() defers a new commit index but not a new vote",
  },

  // --- Socket.IO ---
  {
    harm: "the events of a Socket.IO server arrive out of order",
    file: "src/socket_io/local_servers.ts",
    guard: "this.#batch.push([sender, namespace, encoded]);",
    instead: "this.#batch.unshift([sender, namespace, encoded]);",
    testFile: "test/socket_io/adapter.test.ts",
    testName: "the events that one server emits arrive in order at the clients of all servers",
  },
  {
    harm: "the clients of a Socket.IO server get its events twice",
    file: "src/socket_io/local_servers.ts",
    guard: "if (id === sender) continue;",
    instead: "",
    testFile: "test/socket_io/adapter.test.ts",
    testName: "an event reaches the clients of all servers exactly once, with its binary data intact",
  },
];

export const GUARDS: readonly Guard[] = [...PROTECTIONS, ...GUARANTEES];
