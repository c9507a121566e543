/** The lines that `guards.verify.ts` removes from the library, each with the test that must then fail. */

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
  /** If the test file builds the title from a template: a part of the title that is literal text there. */
  readonly titlePart?: string;
}

export const GUARDS: readonly Guard[] = [
  // --- Consumers ---
  {
    harm: "a repeated publication is kept twice",
    file: "src/log/embedded/execute.ts",
    guard: "const known = old && table.onceIndex.find(old, once.key, time);",
    instead: "const known = undefined;",
    testFile: "test/consumer/consumers.test.ts",
    testName: "a messageId survives a restart, and is forgotten after five minutes",
  },
  {
    harm: "a user goes offline although another node has a connection",
    file: "src/log/embedded/recorder.ts",
    guard: "if (after.length === 0 || before.length === 0) this.record(event);",
    instead: "this.record(event);",
    testFile: "test/consumer/consumers.test.ts",
    testName: "a user with tabs on two nodes comes online once, and goes offline with the last",
  },
  // --- Authentication and rights ---
  {
    harm: "a subscription's token signs in",
    file: "src/centrifuge/tokens.ts",
    guard: 'if ((channel ?? "") !== "") return null;',
    instead: "",
    testFile: "test/centrifuge/tokens.test.ts",
    testName: "a subscription's token grants that subscription to its user, and nothing else",
  },
  {
    harm: "a subscription's token works for another user",
    file: "src/centrifuge/tokens.ts",
    guard: " || userId !== own.userId",
    instead: "",
    testFile: "test/centrifuge/tokens.test.ts",
    testName: "a subscription's token grants that subscription to its user, and nothing else",
  },
  {
    harm: "another user takes a moving client's connection over with a stolen ticket",
    file: "src/cluster/departures.ts",
    guard: "if (!isSameUser(redemption, { userId, givenId })) throw invalidTicket();",
    instead: "",
    testFile: "test/cluster/tickets.test.ts",
    testName: "a stolen ticket is useless to another user, and its owner can still use it",
  },
  {
    harm: "a ticket is redeemed twice",
    file: "src/cluster/departures.ts",
    guard: "if (attempt.heir !== undefined) throw invalidTicket();",
    instead: "",
    testFile: "test/cluster/tickets.test.ts",
    testName: "a ticket that is shown to two nodes at once holds at only one, and never again",
  },
  {
    harm: "a moving client misses the publications that are still on their way to its old node",
    file: "src/cluster/departures.ts",
    guard: "await this.#parts.channels.barrier.passed();",
    instead: "",
    testFile: "test/channel/moving.test.ts",
    testName: "a moving client misses nothing from a node whose link to the client's old node is stalled",
    titlePart: "a moving client misses nothing from a node whose link",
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
    harm: "an attacker who knows a session's tag can inject packets into an unencrypted session",
    file: "src/link/links.ts",
    guard: "space.peerId !== from || space.path !== path",
    instead: "space.peerId !== from",
    testFile: "test/link/paths.test.ts",
    testName:
      "an outsider cannot send frames in an unencrypted session, even if the outsider knows the tag of the session",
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
    guard: "if (right !== undefined && covers(right, c.req)) return grant(c, right);",
    instead: "if (right !== undefined) return undefined;",
    testFile: "test/server/api.test.ts",
    testName: "each token in apiTokens allows only requests within its scope: `read`, `send` or `all`",
  },
  {
    harm: "clients take over the connections of others with ?id=",
    file: "src/gateway/admission.ts",
    guard: "if (serving.dev || serving.trustsIds) return admitted(wished, true, copyIdentity({}));",
    instead: "if (wished !== null) return admitted(wished, true, copyIdentity({}));",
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
    harm: "clients stay connected with expired credentials",
    file: "src/gateway/expiry.ts",
    guard: "if (this.#serving.clock.wallTime() >= this.#expiresAt) {",
    instead: "if (this.#serving.clock.wallTime() >= this.#expiresAt) { return;",
    testFile: "test/server/sdk_clients.test.ts",
    testName:
      "an SDK client renews its credentials before they expire, and reconnects if it could not renew them",
  },
  {
    harm: "clients publish in channels without permission",
    file: "src/gateway/channel_uses.ts",
    guard: "await this.#checkPublishing(channel);",
    instead: "",
    testFile: "test/channel/clients.test.ts",
    testName: "a node caches the grants of `authorize()`, but not its refusals",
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
    harm: "a client stays connected as a user whom the application has signed out",
    file: "src/gateway/expiry.ts",
    guard: "admission.identity.userId !== identity.userId",
    instead: "admission.identity.userId !== identity.original.userId",
    testFile: "test/channel/revocation.test.ts",
    testName:
      "a client cannot renew anonymously after the application has signed it out by changing its identity",
  },
  {
    harm: "an action is allowed if authorize throws",
    file: "src/gateway/client_rights.ts",
    guard: "throw this.#failure(action, name, thrown);",
    instead: "return {};",
    testFile: "test/channel/clients.test.ts",
    testName: "a client gets an error when authorize throws, and can try again",
  },
  {
    harm: "clients may use all channels of a server without authorize",
    file: "src/gateway/client_rights.ts",
    guard: "if (this.#serving.dev) return {};",
    instead: "return {};",
    testFile: "test/channel/rights.test.ts",
    testName: "a client cannot subscribe if the server has neither authorize nor the option `dev`",
  },

  // --- Replay, and delivery exactly once and in order ---
  {
    harm: "a duplicated packet is delivered twice",
    file: "src/link/ranges.ts",
    guard: "if (number < this.#floor) return true;",
    instead: "if (number >= 0) return false;",
    testFile: "test/link/session.test.ts",
    testName: "a session delivers datagrams once although the network duplicates all packets",
  },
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
    harm: "a message that may have arrived is sent again to the client's new node",
    file: "src/router/peer_calls.ts",
    guard: 'for (const call of sent) this.#answered(call, "node-lost");',
    instead: 'for (const call of sent) this.#answered(call, "unsent");',
    testFile: "test/router/moving.test.ts",
    testName: "queued messages follow a client to its new node, in order, when the old node is lost",
  },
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
  {
    harm: "a node does not recognize a repeated request",
    file: "src/gateway/replies.ts",
    guard: "if (known !== undefined) return frameForRetry(known, connectedAt, lost);",
    instead: "",
    testFile: "test/server/sdk_clients.test.ts",
    testName:
      "an SDK client that reconnects during a request still gets the reply, and the request is handled only once",
  },
  {
    harm: "a node handles a request again after it has forgotten the reply",
    file: "src/gateway/replies.ts",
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
  {
    harm: "an SDK client that has moved gets a publication twice",
    file: "src/client/client.ts",
    guard: "if (!this.#seen.add(frame)) return;",
    instead: "",
    testFile: "test/client/channels.test.ts",
    testName: "a client drops duplicate and out-of-order publications from the same node",
  },

  // --- Raft's safety ---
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
    titlePart: "stays a candidate",
  },
  {
    harm: "a leader answers reads without checking that it is still the leader",
    file: "src/raft/core/read_index.ts",
    guard: "if (hasLease(raft)) return answerRead",
    instead: "return answerRead",
    testFile: "test/raft/scripts.test.ts",
    testName: "the core gives the results that the script test/raft/scripts/reads_wait.txt expects",
    titlePart: "the core gives the results that the script ",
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
  // --- Logs ---
  {
    harm: "a repeated append is stored twice",
    file: "src/log/embedded/execute.ts",
    guard: 'if (producer !== undefined && producer.sequence <= latest) return "duplicate";',
    instead: "",
    testFile: "test/log/logs.test.ts",
    testName: "a producer that retries appends once, and a second one with its id is refused",
  },
  {
    harm: "an authorize that knows only channels opens all logs",
    file: "src/gateway/client_logs.ts",
    guard: "if (!logs.clients) {",
    instead: "if (false) {",
    testFile: "test/log/logs.test.ts",
    testName: "without logs.clients, an authorize that allows everything opens no log",
  },
  {
    harm: "a client reads a history without the right",
    file: "src/gateway/client_logs.ts",
    guard: 'await rights.check(call.asSubscriber ? "subscribe" : "history", call.name);',
    instead: "",
    testFile: "test/channel/history.test.ts",
    testName:
      "history() needs its own right and the option, and earlier messages need the right to subscribe",
  },
  {
    harm: "a client publishes what onPublish has refused",
    file: "src/gateway/publish_gate.ts",
    guard: "if (!(verdict instanceof FlotillaError)) return verdict;",
    instead: "return verdict instanceof FlotillaError ? call.data : verdict;",
    testFile: "test/server/on_publish.test.ts",
    testName:
      "an onPublish that throws or returns nothing lets nothing through, and only the server's log says why",
  },
  {
    harm: "a backend's answer without a decision lets a client in",
    file: "src/backend/answers.ts",
    guard: `if (typeof allow !== "boolean") refuse('must have "allow": true or "allow": false');`,
    instead: "",
    testFile: "test/backend/posting.test.ts",
    testName: "only an answer with allow: true lets a client in",
  },
  {
    harm: "a client that the backend has refused gets in",
    file: "src/backend/answers.ts",
    guard: "if (!allow) return null;",
    instead: "",
    testFile: "test/backend/posting.test.ts",
    testName: "only an answer with allow: true lets a client in",
  },
  {
    harm: "a backend's error page counts as its answer",
    file: "src/backend/endpoint.ts",
    guard: "if (!response.ok) ",
    instead: "if (false) ",
    testFile: "test/backend/posting.test.ts",
    testName: "a backend that answers 500 gives a clear error, and keeps no connection",
    titlePart: "gives a clear error, and keeps no connection",
  },
  {
    harm: "a client gives its publication the id of another user's",
    file: "src/gateway/publication_ids.ts",
    guard: "[this.#userId, hex(request.sender), channel]",
    instead: "[hex(request.sender), channel]",
    testFile: "test/server/on_publish.test.ts",
    testName: "a client that copies another user's frames does not get that user's ids",
  },
  {
    harm: "a token for another service signs a client in",
    file: "src/jwt/mod.ts",
    guard: "...audience !== undefined && { audience: [audience].flat() },",
    instead: "",
    testFile: "test/jwt/jwt.test.ts",
    testName: "a token that is for another audience is refused, with one log line that does not have it",
    titlePart: "for another audience",
  },
  {
    harm: "two users whose numeric ids round to the same number get each other's messages",
    file: "src/jwt/claims.ts",
    guard: "Math.abs(sub) <= Number.MAX_SAFE_INTEGER",
    instead: "true",
    testFile: "test/jwt/forms.test.ts",
    testName: "a token with a sub that JSON rounds is refused with that reason",
    titlePart: "a sub that JSON rounds",
  },
  {
    harm: "a renewal turns one user's connection into another's",
    file: "src/gateway/expiry.ts",
    guard: "if (admission.identity.userId !== identity.userId) {",
    instead: "if (false) {",
    testFile: "test/client/tokens.test.ts",
    testName: "a renewal with the token 'bob/kept/400' ends the client of another user at once",
    titlePart: "ends the client of another user at once",
  },
  {
    harm: "what one user has queued is published as another",
    file: "src/client/dialler.ts",
    guard: "if ((this.userId ??= userId) === userId) return connection;",
    instead: "return connection;",
    testFile: "test/client/tokens.test.ts",
    testName: "what one user has queued is not sent when a reconnect brings another",
  },
  {
    harm: "a client publishes an ephemeral message that no moderator can find in the history",
    file: "src/gateway/channel_uses.ts",
    guard: 'if (isEphemeral) serving.channels.demand(channel, "ephemeral");',
    instead: "",
    testFile: "test/channel/member_state.test.ts",
    testName:
      "clients may use neither ephemeral nor a state without the channel's option and the right to publish",
  },
  {
    harm: "a client that may only read shows its state to all members",
    file: "src/gateway/channel_uses.ts",
    guard: 'await rights.check("publish", channel);',
    instead: "",
    testFile: "test/channel/member_state.test.ts",
    testName:
      "clients may use neither ephemeral nor a state without the channel's option and the right to publish",
  },
  {
    harm: "a token that may only send or monitor reads all data, as it may read the OpenAPI document",
    file: "src/server/api/access.ts",
    guard: 'if (isReading && path.endsWith("/api/openapi.json")) return true;',
    instead: "if (isReading) return true;",
    testFile: "test/server/openapi.test.ts",
    testName: "each route refuses the tokens that the document does not list for it",
  },
  {
    harm: "a token that may only read sees the texts of traced messages",
    file: "src/server/api/observing.ts",
    guard: 'if (rightOf(c) === "all") return Response.json(trace);',
    instead: "if (trace) return Response.json(trace);",
    testFile: "test/observe/api.test.ts",
    testName:
      "a trace has what all nodes do for a user, and nothing else, and shows texts only to the right all",
  },
  {
    harm: "copies of a cluster that have diverged exchange entries",
    file: "src/raft/membership/forks.ts",
    guard: "return (firstConflict(a, b) ?? firstConflict(b, a)) !== undefined;",
    instead: "return false;",
    testFile: "test/operations/meetings.test.ts",
    testName: "a node that has diverged does not recover by itself against a running cluster",
  },
  {
    harm: "an offset names two entries after a folder was put back",
    file: "src/log/embedded/copy.ts",
    guard: "counters.termFloor = counters.lastEra + 1;",
    instead: "",
    testFile: "test/operations/meetings.test.ts",
    testName: "a folder that is put back twice gives no offset twice",
  },
];
