/** The table of all limits that a user can meet. It has no numbers of its own: each comes from the code. */
import { resolveOptions } from "../../src/node/options.ts";
import { CONNECT_DEFAULTS } from "../../src/client/contract.ts";
import { ACCOUNTS } from "../../src/lib/load/ledger.ts";
import {
  APPEND_BYTES_DEFAULT,
  APPEND_BYTES_LIMIT,
  LOG_MEMORY_BYTES_MAX,
  PAGE_BYTES_MAX,
  PAGE_ENTRIES_MAX,
  STORE_BYTES_DEFAULT,
} from "../../src/store/log/options.ts";
import { ROUTER_DEFAULTS } from "../../src/delivery/router/contract.ts";
import { resolveLimits } from "../../src/server/sockets/limits.ts";
import { bytes, constant, count, numberAt, percent, table, time } from "./code.mjs";

const cluster = resolveOptions({ nodeId: "a" }), server = resolveLimits();
const ownChannels = constant("OWN_CHANNELS");

/** The two parts of the default of `nodeSubscriptionsMax`. */
export const SUBSCRIPTIONS_DEFAULT = [
  `one for each ${bytes(numberAt(/nodeSubscriptionsMax: .* \/ ([\d_]+)\)/))}`,
  `at most ${count(numberAt(/nodeSubscriptionsMax: Math.*, ([\d_]+)\),/))}`,
];

/** By heading. A row has the limit's name, its default with the unit, and what happens beyond it. */
// deno-fmt-ignore
export const LIMITS = {
  "Clients": [
    ["`limits.connections`", "on Linux, most of the free file descriptors; see [Runtimes](installing.md#runtimes)", "status 503"],
    ["`limits.connectionsPerAddress`", `${count(server.connectionsPerAddress)}, and at most ${percent(server.addressShare)} of \`limits.connections\``, "status 429"],
    ["`limits.newConnectionsPerSecond`", `${count(server.newConnectionsPerSecond)} for each address, after a burst of ${count(server.newConnectionsBurst)}`, "status 429"],
    ["`limits.messagesPerSecond`", `${count(server.messagesPerSecond)} for each client`, "the node reads later"],
    ["`limits.bytesPerSecond`", `${bytes(server.bytesPerSecond)} for each client`, "the node reads later"],
    ["`limits.messageBytes`", bytes(server.messageBytes), "`too-large` in the SDK; other clients are closed with 1009"],
    ["with `compress`, compressing in one turn", time(constant("COMPRESSING_MS_MAX")), "further messages are sent as they are"],
    ["with `compress` on Bun, what all clients send in one turn", bytes(constant("INFLATED_BYTES_MAX")), `a client that adds ${bytes(constant("OWN_INFLATED_BYTES"))} is closed with 1008`],
    ["`limits.writeDelayMs`", time(server.writeDelayMs), "a busy node writes the publications that it holds"],
    ["unhandled messages of a client", bytes(constant("UNHANDLED_BYTES_MAX")), "the node reads later"],
    ["`heartbeatTimeoutMs`", time(constant("HEARTBEAT_TIMEOUT_MS_DEFAULT")), "the silent connection is dropped"],
    ["reading the last messages after a close", time(constant("CLOSE_TIMEOUT_MS", "server_socket.ts")), "the client sees 1006"],
    ["a call of `authenticate` or `authorize`", time(constant("DECISION_MS_MAX")), "the client is refused"],
    ["a `connectionId` or `userId`", bytes(constant("CONNECTION_ID_BYTES_MAX")), "the client is refused"],
    ["the `tags` of an identity", `${count(constant("TAGS_CHARS_MAX"))} characters`, "the client is refused"],
    ["URL parameters other than `channel`", count(constant("URL_PARAMETERS_MAX")), "the client is refused"],
    ["URL and headers", "the runtime's limit", "status 431; list many channels in the identity instead"],
    ["a token in the first frame", `${bytes(constant("CREDENTIALS_BYTES_MAX"))}, within ${time(constant("TOKEN_WAIT_MS"))}`, "closed with 1009; with 1013"],
    ["messages behind a token that is not accepted yet", count(constant("HELD_MAX", "sign_in.ts")), "closed with 1002"],
    ["renewed credentials", `${bytes(constant("CREDENTIALS_BYTES_MAX"))}, ${count(constant("RENEWAL_PARAMETERS_MAX"))} parameters`, "no renewal; the SDK reconnects"],
    ["renewals that the node has not asked for", `${count(constant("UNASKED_RENEWALS_MAX"))} at once, then one in ${time(constant("UNASKED_RENEWAL_MS"))}`, "no renewal"],
  ],
  "Clients without WebSockets": [
    ["a POST of the SDK", bytes(constant("POST_BYTES_MAX", "records.ts")), "status 413; the SDK cuts a longer message into several"],
    ["the answer to a POST of a client that is held back", time(constant("POST_WAIT_MS")), "status 202, and the SDK asks again"],
    ["waiting POSTs of a client", `one message + ${bytes(constant("WAITING_POSTS_BYTES_MAX"))}`, "closed with 1008"],
    ["all POSTs that are not handled yet", "`limits.unfinishedBytes`, apart from WebSockets", "the oldest gets status 503, or its client is closed with 1008"],
    ["the pace of a POST", `${bytes(constant("PROGRESS_BYTES", "posted_bodies.ts"))} within \`heartbeatTimeoutMs\``, "status 400"],
    ["the first POST of the SDK", time(constant("POLL_AFTER_MS")), "the node ends the response, and the SDK polls"],
    ["the answer to a poll", `${bytes(constant("POLL_BYTES_MAX"))}, or nothing after ${time(constant("POST_WAIT_MS"))}`, "the SDK polls again"],
    ["repeats of a poll's answer", `${constant("POLL_REPEATS_MAX")}`, "status 410, and the SDK reconnects"],
    ["a WebSocket that hangs, with `fallback`", `${time(constant("FALLBACK_AFTER_MS"))}, or a third of \`connectTimeoutMs\``, `the SDK uses HTTP, and tries that first for ${time(constant("HTTP_FIRST_MS"))}`],
    ["histories of an `EventSource`, with the inbox", count(constant("EVENT_HISTORIES_MAX")), "closed for good with 4001"],
  ],
  "Messages and requests": [
    ["`messageBytesMax`", bytes(cluster.messageBytesMax), "`too-large`"],
    ["`deliveryTimeoutMs`", time(cluster.deliveryTimeoutMs), "`timeout`; a publication is dropped"],
    ["`outboxBytesMax`", bytes(cluster.outboxBytesMax), "a burst begins; after it, `slowConsumer` applies"],
    ["publications in channels that wait for an SDK client", "another `outboxBytesMax` and a burst", "those of its busiest channel are dropped, and it gets `subscribed`"],
    ["a direct message, or a reply, behind more than `outboxBytesMax` of them", `half of its deadline; ${time(constant("REPLY_PATIENCE_MS"))}`, "the same"],
    ["a burst to one client", `${time(constant("SLOW_MS", "client_memory.ts"))} or ${bytes(constant("BURST_BYTES_MAX"))}`, "the burst ends"],
    ["each queue for another node, and that of publications", bytes(ROUTER_DEFAULTS.waitingBytesMax), "`backpressure`, or `unknown`"],
    ["unanswered publications to a node", count(constant("UNANSWERED_MAX", "publisher.ts")), "`publish` reports `unknown` without waiting"],
    ["unanswered requests to a node", count(constant("UNANSWERED_MAX", "node_requests.ts")), "`backpressure`"],
    ["the topic of a node request", bytes(constant("TOPIC_BYTES_MAX")), "`invalid-option`"],
    ["a `messageId`", bytes(constant("MESSAGE_ID_BYTES_MAX")), "`invalid-option`"],
    ["remembered message ids", `${count(ROUTER_DEFAULTS.rememberedMessagesMax)}, for ${time(ROUTER_DEFAULTS.rememberMs)}`, "a retry is delivered again"],
    ["remembered replies to clients", time(constant("REMEMBER_MS", "replies.ts")), "a repeated request gets `node-lost`"],
    ["a close reason", bytes(constant("CLOSE_REASON_BYTES_MAX")), "`invalid-option`"],
  ],
  "Channels": [
    ["the name of a channel", bytes(constant("CHANNEL_BYTES_MAX")), "`invalid-option`"],
    ["an `info` or a `state`, as JSON", bytes(constant("INFO_BYTES_MAX")), "`too-large`"],
    ["`connectionChannelsMax`", count(cluster.connectionChannelsMax), "`backpressure`; a new client is refused"],
    ["`nodeSubscriptionsMax`", SUBSCRIPTIONS_DEFAULT.join(" of memory, "), `a client with ${ownChannels} channels gets \`handler-failed\``],
    ["a client's subscriptions that wait for nodes", `\`connectionChannelsMax\` + ${count(constant("SURPLUS_WAITS_MAX"))}`, "`handler-failed`"],
    ["closes and removals that wait for one node", count(constant("WAITING_BANS_MAX")), "`backpressure`"],
    ["closes and removals that are kept for unreached nodes", count(constant("BANS_MAX")), "the oldest of the more frequent kind is forgotten"],
    ["calls of `add()` that wait for nodes", `one for each subscription + ${count(constant("SURPLUS_ADDS_MAX"))}`, "`backpressure`"],
    ["a member list for a client", bytes(constant("LIST_BYTES_MAX")), "`too-large`"],
    ["members in waiting `members()` calls of a node", count(constant("WAITING_MEMBERS_MAX")), "`backpressure`"],
    ["presence events that a client lags behind", bytes(constant("LAG_BYTES_MAX")), "it skips them, and gets `subscribed`"],
    ["unread messages of a `messages()` without history", bytes(constant("UNREAD_BYTES_MAX", "reading/live_source.ts")), "`backpressure`"],
    ["cached permissions of a client", count(constant("RIGHTS_MAX")), "`authorize` is asked again"],
    ["`leaveDelayMs`", time(constant("LEAVE_DELAY_MS_DEFAULT")), "the disconnected member leaves"],
  ],
  "Streams": [
    ["`chunkSize`", `${bytes(cluster.chunkSize)}; at most ${bytes(constant("CHUNK_BYTES_MAX"))}`, "the next chunk begins"],
    ["`streamWindowBytes`", bytes(cluster.streamWindowBytes), "the source is not read"],
    ["`connectionStreamBytesMax`", bytes(cluster.connectionStreamBytesMax), "`backpressure`"],
    ["`metadata`, as JSON", bytes(constant("METADATA_BYTES_MAX")), "`invalid-option`"],
    ["`idleTimeoutMs`", time(constant("IDLE_TIMEOUT_MS_DEFAULT")), "`timeout`"],
    ["`stallTimeoutMs`", `${time(constant("STALL_TIMEOUT_MS_DEFAULT"))}; ${time(constant("STALL_TIMEOUT_MS_OF_MANY_DEFAULT"))} with several clients`, "`timeout` for that client"],
  ],
  "The SDK": [
    ["`connectTimeoutMs`", time(CONNECT_DEFAULTS.connectTimeoutMs), "the attempt fails"],
    ["`queueBytesMax`", bytes(CONNECT_DEFAULTS.queueBytesMax), "`send()` returns false"],
    ["`timeoutMs` of a request", time(constant("REPLY_TIMEOUT_MS_DEFAULT")), "`timeout`"],
    ["pending requests", count(constant("REQUESTS_MAX", "client/requests.ts")), "`backpressure`"],
    ["refused tokens in a row, with a `token` function", `${count(constant("REFUSALS_MAX", "client/client.ts"))}; ${count(constant("FIRST_REFUSALS_MAX"))} before \`connect()\` resolves`, "the client ends with 4001"],
  ],
  "Nodes and the shared state": [
    ["a `nodeId`", bytes(constant("NODE_ID_BYTES_MAX")), "`invalid-option`"],
    ["entries of `nodes`", count(constant("LISTED_NODES_MAX") - 1), "`invalid-option`"],
    ["`peerTimeoutMs`", time(cluster.peerTimeoutMs), "the silent node is declared down"],
    ["nodes that all ping each other", count(constant("ALL_WATCHED_NODES_MAX")), "each pings four, and [reports a silent one](brokers.md#when-a-node-crashes)"],
    ["a new node's search for the others", time(constant("JOIN_MS_MAX")), "it goes on without them"],
    ["`deadlineMs`", time(constant("DEADLINE_MS_DEFAULT")), "the remaining clients are redirected at once"],
    ["the ticket of a moving client", time(constant("TICKET_MS")), "the client gets a new one"],
    ["handing a client over to another node", time(constant("HANDOVER_MS_MAX")), "the client tries again"],
    ["members of the shared state", count(constant("MEMBERS_MAX")), "further nodes take no part"],
    ["a key, or the name of a lease", bytes(Math.min(constant("KEY_BYTES_MAX"), constant("LEASE_NAME_BYTES_MAX"))), "the call rejects"],
    ["a value", bytes(constant("VALUE_BYTES_MAX")), "`too-large`"],
    ["the whole state", bytes(constant("STATE_BYTES_MAX")), "`too-large`"],
    ["leases", count(constant("LEASES_MAX")), "`too-large`"],
    ["a wait for [another node in `dataDir`](data.md#one-cluster-for-each-folder)", time(constant("FOLDER_WAIT_MS")), "`start()` rejects, or `fatal`"],
    ["changes kept for `watch`", `${count(constant("HISTORY_CHANGES_MAX"))} or ${bytes(constant("HISTORY_BYTES_MAX"))}`, "`compacted`"],
    ["pending calls of a node", `${count(constant("RESULTS_PER_SESSION_MAX"))} writes, ${count(constant("READS_MAX"))} reads`, "`backpressure`"],
    ["`proposalTimeoutMs`", time(cluster.proposalTimeoutMs), "`timeout` or `no-leader`"],
  ],
  "HTTP": [
    ["headers of a request", count(constant("HEADERS_MAX")), "status 431"],
    ["the header `Host`", `${count(constant("HOST_LENGTH_MAX"))} characters`, "status 400"],
    ["segments of a path", count(constant("SEGMENTS_MAX")), "status 400"],
    ["pipelined requests", count(constant("PIPELINED_MAX")), "the connection may close"],
    ["a pause in a body", time(constant("BODY_PAUSE_MS_MAX")), "status 408"],
    ["`connectionIds` of a request", count(constant("CONNECTION_IDS_MAX")), "status 400"],
    ["a batch", `${count(constant("BATCH_PUBLICATIONS_MAX"))} publications, ${bytes(constant("BATCH_BODY_BYTES_MAX"))}`, "status 413"],
    ["`limit` of a page", count(Math.min(constant("PAGE_CHANNELS_MAX"), constant("PAGE_CONNECTIONS_MAX", "connections.ts"))), "status 400"],
    ["a pause in reading a member list", time(constant("STALL_MS")), "the answer is cut off"],
  ],
  "Socket.IO": [
    ["one event, or one node's answer to `fetchSockets`", `${bytes(constant("SOCKETS_BYTES_MAX"))}; grows with \`messageBytesMax\``, "it does not reach other servers"],
    ["events that wait for one server", `${bytes(ROUTER_DEFAULTS.waitingBytesMax)} or ${time(constant("DELIVERY_MS"))}`, "dropped for that server"],
    ["events that wait for all servers", bytes(constant("UNANSWERED_BYTES_MAX")), "dropped for all"],
    ["received events that wait", bytes(constant("BACKLOG_BYTES_MAX")), "dropped"],
    ["acknowledgements that wait for one server", bytes(constant("WAITING_BYTES_MAX", "acknowledgements.ts")), "dropped; their calls time out"],
    ["waiting for the answers of servers", `\`requestsTimeout\`: ${time(constant("ANSWER_MS"))}`, "the call fails, or omits that server"],
    ["events and sessions that are kept for recovery, in each namespace", bytes(constant("JOURNAL_BYTES_MAX")), "clients that need older ones do not recover"],
    ["the rooms and `data` of one socket, for recovery", bytes(constant("SESSION_BYTES_MAX")), "the client does not recover"],
    ["nesting of `auth` and acknowledgements", `${count(constant("CLIENT_DEPTH_MAX"))} levels`, "the value does not reach other servers"],
  ],
  "Time": [
    ["long work in one turn", time(constant("TURN_MS")), "the rest waits for later turns"],
    ["a client's channel requests", `${percent(constant("SHARE", "time_share.ts"))} of a core, after ${time(constant("BURST_MS", "time_share.ts"))} at once`, "they wait"],
    ["log lines with the same message", `${count(constant("LINES_MAX"))} in ${time(constant("PERIOD_MS"))}`, "they are only counted"],
  ],
  "Logs and history": [
    ["the name of a log", bytes(constant("LOG_NAME_BYTES_MAX")), "`invalid-option`"],
    ["`logs.appendBytesMax`", bytes(APPEND_BYTES_DEFAULT), "`too-large`, also for a publication with history"],
    ["`logs.bytesMax`", `${bytes(STORE_BYTES_DEFAULT)}; without \`dataDir\`, an eighth of the memory, at most ${bytes(LOG_MEMORY_BYTES_MAX)}`, "[the largest histories drop entries](data.md#a-full-store), in Redis the log itself if it has `retain`; else `store-full`"],
    ["`logs.countMax`", `one for each ${bytes(constant("HEAD_BYTES", "embedded/head.ts"))} in an eighth of the memory, at most ${count(LOG_MEMORY_BYTES_MAX / constant("HEAD_BYTES", "embedded/head.ts"))}; a producer counts as a quarter`, "`store-full` for new logs and histories"],
    ["a backup's attempts to read a log that drops entries faster", count(constant("ATTEMPTS", "log/pieces.ts")), "`backpressure`"],
    ["producers that a log remembers", count(constant("PRODUCERS_MAX")), "the one that was silent longest is forgotten, and must begin at sequence 0"],
    ["the `messageId` of a publication", bytes(constant("PUBLICATION_ID_BYTES_MAX")), "`invalid-option`"],
    ["such ids that a history remembers", `${time(constant("ONCE_MS"))}; the latest ${count(constant("ONCE_MAX"))}`, "a repetition is kept again"],
    ["appends that wait on a node", bytes(constant("WAITING_BYTES_MAX", "write_queue.ts")), "`backpressure`"],
    ["a page of `last()` or `history()`", `${count(PAGE_ENTRIES_MAX)} entries; ${bytes(PAGE_BYTES_MAX)}, for a client ${bytes(constant("CLIENT_PAGE_BYTES_MAX"))}`, "it has fewer entries"],
    ["a page of `history()` with `after`", bytes(constant("SLICE_BYTES", "reading.ts")), "it has fewer messages, and at least one"],
    ["logs that one client reads at once", count(constant("READERS_MAX")), "`backpressure`"],
    ["a reader's wait for its log to be created", time(constant("CREATION_MS")), "`not-found`"],
    ["the wait of a reader, a `writable()` or a first `subscribe()` for the store", time(constant("OUTAGE_MS")), "it fails with the store's error"],
    ["silence of the node of a `writable()`", time(constant("HOLD_MS", "log/writer.ts")), "the log fails"],
    ["a `stop()` before the log exists", `${time(constant("EARLY_STOP_MS"))}; about ${count(constant("EARLY_STOPS_MAX"))} of them`, "the oldest is forgotten"],
    ["what histories have dropped, but still give to connected subscribers", `about ${time(constant("LINGER_MS", "log/store.ts"))} and ${bytes(constant("LINGER_BYTES_MAX", "log/store.ts"))} on a node, or for each history in Redis; there, down to ${bytes(constant("LINGER_BYTES_MIN"))} if \`maxmemory\` is small or unknown`, "a subscriber that is further behind [misses it](history.md#coming-back)"],
  ],
  "Logs over HTTP": [
    ["a long-poll", time(constant("LONG_POLL_MS")), "status 204"],
    ["a stream of events", time(constant("EVENT_STREAM_MS")), "the response ends; the reader asks again"],
    ["long-polls and streams of events on a node", count(constant("LIVE_READS_MAX")), "status 503"],
    ["a read that is not live", `about ${bytes(constant("CATCH_UP_BYTES"))} or ${count(constant("CATCH_UP_ENTRIES"))} entries`, "the response lacks `Stream-Up-To-Date`; the reader asks again"],
    ["a body with `Producer-Id`", `twice \`logs.appendBytesMax\`, at most ${bytes(APPEND_BYTES_LIMIT)}`, "status 413"],
    ["messages in one JSON array", `${count(constant("JSON_MESSAGES_MAX"))}; ${count(constant("BATCH_MESSAGES_MAX"))} with \`Producer-Id\` and an API token`, "status 413"],
    ["`Stream-Seq`", `${count(constant("STREAM_SEQ_CHARS_MAX"))} characters`, "status 400"],
    ["bodies that clients are appending on a node", bytes(constant("CLIENT_BODIES_BYTES_MAX")), "status 503"],
  ],
  "Centrifugo's protocol": [
    ["the time until `connect`", time(constant("CONNECT_WAIT_MS")), "closed with 3004"],
    ["tokens of a client that are checked at a time", count(constant("TOKEN_CHECKS_MAX")), "the others wait"],
    ["the store's answer for `connect`; for `subscribe`", `${time(constant("STORE_WAIT_MS"))}; ${time(constant("SUBSCRIBE_MS_MAX"))}`, "the history follows later; a temporary error"],
    ["commands in one frame", count(constant("FRAME_COMMANDS_MAX")), "closed with 3501"],
    ["levels of JSON in data", count(constant("JSON_DEPTH_MAX")), "its sender is closed with 3501; from others, it arrives as a string"],
    ["recovered publications in a reply", count(constant("RECOVERED_IN_REPLY_MAX")), "the others follow as pushes"],
    ["a request to the server API", `${bytes(constant("API_BODY_BYTES_MAX"))}; ${count(constant("API_ITEMS_MAX"))} channels or commands`, "status 413; the error 107"],
  ],
  "Documents": [
    ["`documentBytesMax`", bytes(constant("DOCUMENT_BYTES_DEFAULT")), "`document-too-large`; a longer message closes the socket with 1009"],
    ["`userBytesPerHour`", bytes(constant("USER_BYTES_PER_HOUR_DEFAULT")), "`hourly-limit`"],
    ["the state of a cursor", bytes(constant("CURSOR_BYTES_MAX")), "`cursor-too-large`"],
    ["a document's name", bytes(constant("NAME_BYTES_MAX", "hocuspocus/copies.ts")), "`invalid-name`"],
    ["documents of one socket that open at once", count(constant("OPENING_MAX", "hocuspocus/session.ts")), "the others wait"],
    ["what a socket sends for documents before their tokens", bytes(constant("EARLY_BYTES_MAX")), "closed with 4205; the provider sends it again"],
    ["refused tokens of one socket", `${count(constant("REFUSALS_MAX", "hocuspocus/session.ts"))} more than accepted ones`, "closed with 4205"],
    ["`hookTimeoutMs`", time(constant("HOOK_TIMEOUT_MS_DEFAULT")), "a load closes the socket with 1013, and a save is repeated"],
    ["the lease of a crashed node on a document", time(constant("LEASE_MS", "hocuspocus/lease.ts")), "another node fills or saves it"],
    ["a document's log", `twice the document, and ${bytes(constant("SLACK_BYTES", "hocuspocus/copy.ts"))}`, "the next save takes a snapshot"],
    ["how long `replaced()` has a document's earlier content", time(constant("REPLACED_MS")), "it is deleted"],
    ["the JSON of an editor's context in a document's log", bytes(constant("CONTEXT_BYTES_MAX")), "after a crash, the hooks get the keys that fit, and the next visit saves again"],
    ["how long copies of an erased document are refused", time(constant("REFUSING_MS")), "a page that returns later uploads its copy"],
    ["how long the store remembers `erase()`", time(constant("ERASED_MS")), "a node that was cut off for longer may write its copy again"],
  ],
  "Actors": [
    ["an actor's name", bytes(constant("ACTOR_NAME_BYTES_MAX")), "`invalid-option`, or closed with 4001"],
    ["`userBytesPerHour` of `actors()`", `${bytes(constant("USER_BYTES_PER_HOUR_DEFAULT"))} for each user or address, on each host`, "closed with 4429"],
    ["`memoryBytesMax` of `actors()`", "see [Memory](#memory)", "`too-large`; closed with 4429 or 1013"],
    ["`newActorsPerHour`", `${count(constant("NEW_ACTORS_PER_HOUR_DEFAULT"))} for each user or address, on each node`, "closed with 1013"],
    ["an actor's storage", bytes(constant("STORAGE_BYTES_MAX")), "`too-large`"],
    ["an actor's alarms with a name", count(constant("NAMED_ALARMS_MAX")), "`too-large`"],
    ["views that a client has not confirmed", `about ${bytes(2 * constant("VIEW_WINDOW_BYTES"))}`, "it skips views"],
    ["an actor's message on its way to a slow client", time(constant("SLOW_CLIENT_MS")), "closed with 1013"],
    ["lists and objects inside each other, in a value or a view", count(constant("NESTING_MAX")), "`invalid-option`; for a view, closed with 1011"],
    ["the state of a connection", bytes(constant("CONNECTION_STATE_BYTES_MAX")), "`too-large`"],
    ["an actor's calls with an `id` of the last five minutes, with their replies", bytes(constant("ID_CALLS_BYTES_MAX")), "`backpressure` for new ids"],
    ["a page's calls that it can repeat", `its latest ${count(constant("REPEATABLE_MAX"))}, for a minute`, "`node-lost`"],
    ["a job in a shutdown", `until ${time(constant("JOB_RESERVE_MS"))} before the deadline`, "its signal fires, and it rings on the next host"],
    ["a key", bytes(constant("STORAGE_KEY_BYTES_MAX")), "`invalid-option`"],
    ["an actor's messages that wait for a commit; those of all actors that wait for a link", `a quarter of \`memoryBytesMax\` each, and at least ${bytes(constant("HELD_BYTES_MIN"))}`, "`backpressure`; closed with 1013"],
    ["messages that wait for a client's `onConnect`", bytes(constant("GREETING_BYTES_MAX")), "closed with 1013"],
    ["the reply to a page's call that outlasts its host", `${bytes(constant("WRITER_REPLY_LENGTH_MAX"))}, or ${bytes(constant("REPLY_LENGTH_MAX", "actors/call_memory.ts"))} without a write`, "`node-lost`"],
    ["a client's messages at the host", count(constant("AT_HOST_MAX")), "further ones wait as its unhandled messages"],
    ["running handlers of an actor", count(constant("RUNNING_MAX", "actors/handlers.ts")), "its messages and requests wait"],
    ["running handlers of one client's messages", `${count(constant("OWN_RUNNING_MAX"))}, with ${bytes(constant("OWN_RUNNING_BYTES"))} of messages`, "its next messages wait"],
    ["running handlers in a deploy, and then `onStop`", `${time(constant("STOP_HANDLERS_MS"))} each`, "their later writes are lost, with a warning"],
    ["a handler", time(constant("SLOW_HANDLER_MS")), "a warning names the actor"],
    ["`onStart`", time(constant("START_MS", "actors/start.ts")), "it counts as failed"],
    ["`onConnect`", time(constant("GREETING_MS", "actors/members.ts")), "closed with 1011"],
    ["a client's wait for a host", time(constant("HOST_MS", "actors/context.ts")), "closed with 1013"],
    ["a call's wait for a view that was lost", time(constant("LOST_VIEW_MS")), "it resolves with the older view"],
  ],
  "Consumers": [
    ["consumers of a node; patterns of each", `${count(constant("CONSUMERS_MAX"))}; ${count(constant("PATTERNS_MAX"))}`, "`invalid-option`"],
    ["`backlogBytesMax`", bytes(constant("BACKLOG_BYTES_DEFAULT")), "the oldest events are dropped, in Redis within seconds; `gap`"],
    ["`timeoutMs` of `consume`", time(constant("HANDLER_MS_DEFAULT")), "the handler gets the events again"],
    ["the pause for which `Retry-After` or `retryAfterMs` asks", time(constant("RETRY_AFTER_MS_MAX")), "the next attempt comes then"],
    ["a batch", `${count(constant("BATCH_EVENTS_MAX"))} events; ${bytes(constant("BATCH_BYTES", "consumer/batches.ts"))}`, "the rest follows"],
    ["messages without history that wait on a node for the store", bytes(constant("REPORTS_BYTES_MAX")), "`gap`"],
    ["users, members and channels on a node that wait for `leaveDelayMs`", count(constant("WAITING_MAX", "consumer/presence_records.ts")), "further ones depart at once"],
  ],
  "Webhooks and calls to a backend": [
    ["`timeoutMs` of `webhook`", time(constant("WEBHOOK_TIMEOUT_MS_DEFAULT")), "the events are posted again"],
    ["the answer to a webhook", bytes(constant("WEBHOOK_ANSWER_BYTES_MAX")), "the events are posted again"],
    ["`timeoutMs` of `backend`", time(constant("CALL_TIMEOUT_MS_DEFAULT")), "the call fails"],
    ["`answerBytesMax`", bytes(constant("CALL_ANSWER_BYTES_DEFAULT")), "the call fails"],
    ["`concurrency` of `backend`", `${count(constant("CALLS_IN_FLIGHT_DEFAULT"))} calls of a node`, "further calls wait"],
    ["the wait of such a call", `${time(constant("CALL_WAIT_MS_MAX"))}, or \`timeoutMs\` if that is less`, "the call fails"],
  ],
  "The outbox": [
    ["a batch", `${count(constant("BATCH_ROWS_MAX", "postgres/table.ts"))} rows; ${bytes(constant("BATCH_BYTES_MAX", "postgres/table.ts"))}`, "the rest follows"],
    ["the data of a row", "`messageBytesMax`; with a history, also `logs.appendBytesMax`", "the row is set aside"],
    ["silence of the reader with the lock, or of the database", time(constant("SILENCE_MS", "postgres/table.ts")), "the connection is closed, and the batch is repeated"],
    ["the wait for a notification", time(constant("POLL_MS", "postgres/reader.ts")), "the node looks for rows anyway"],
  ],
  "`useAssistant`": [
    ["silence during an answer", `${time(constant("QUIET_MS", "react/answer.ts"))}, and ${time(constant("PROBE_MS", "react/answer.ts"))} for a sign of life`, "it connects again"],
    ["getting a token, connecting and signing in", time(constant("DIAL_MS", "react/dialer.ts")), "it tries again"],
    ["refused tokens in a row", count(constant("TOKEN_REFUSALS_MAX")), "`unauthorized`"],
    ["attempts to deliver a stop", count(constant("STOP_ATTEMPTS_MAX")), "it tries again when the page is shown or online"],
    ["answers of a chat that can be resumed", `the latest ${count(constant("INDEXED_ANSWERS"))}`, "`not-found`"],
    ["a stopped answer that ignores its `signal`", time(constant("STOPPING_MS", "ai/stopping.ts")), "its stream is cancelled"],
  ],
  "The index, with `engine`": [
    ["following a name that a node only sends to", `${time(constant("FOLLOWING_MS"))} after the last use`, "the next use asks Redis"],
    ["followed names", count(constant("FOLLOWED_NAMES_MAX")), "each publication to a further name asks Redis"],
    ["waiting for an answer of the index", time(constant("INDEX_CHECKS") * constant("INDEX_CHECK_MS")), "all nodes are asked, until Redis answers again"],
    ["messages that wait for their connection's node", bytes(ROUTER_DEFAULTS.waitingBytesMax * constant("UNPLACED_FACTOR")), "`backpressure`"],
    ["changes of members that wait for another node", bytes(constant("CIRCLE_BACKLOG_BYTES_MAX")), "the two nodes connect anew"],
    ["a crashed node's entries", time(constant("NODE_LEASE_MS")), "another node begins to remove them within a minute"],
  ],
  "Logs in Redis": [
    ["waiting for Redis or a new master", time(constant("REDIS_WAIT_MS_MAX")), "`unavailable`"],
    ["after a restart or failover, waiting for all nodes to say what they have seen", "`peerTimeoutMs`", "readers are told of a gap"],
    ["waiting for an answer of Redis", time(constant("REDIS_SILENCE_MS")), "a write gets `timeout`; a read is repeated"],
    ["holding calls in a [planned failover](redis.md#failovers), after a sentinel's latest announcement", time(constant("FAILOVER_HOLD_MS_MAX")), "calls go to the former master again"],
    ["confirming only the writes that all replicas have, after the same announcement", time(constant("FAILOVER_OPEN_MS_MAX")), "`redisReplicas` decides again"],
    ["one `WAIT` for [a replica](redis.md#waiting-for-replicas); a write may first wait for the previous one", time(constant("REPLICAS_WAIT_MS_MAX")), "writes go on without; with a number in `redisReplicas`, `timeout`"],
    ["calls that wait for Redis", bytes(constant("REDIS_WAITING_BYTES_MAX")), "`backpressure`"],
    ["new entries that reach the other nodes without a read", bytes(constant("NOTICE_BYTES_MAX", "logs/notice.ts")), "each node reads them from Redis"],
    ["calls that wait for the end of a [move](redis.md#moving-to-redis)", `${bytes(constant("WAITING_BYTES_MAX", "store/active_store.ts"))}; \`proposalTimeoutMs\` and ${time(constant("JOIN_MS_MAX"))}`, "`backpressure`; `unavailable`"],
  ],
};

/** The share of the memory that all accounts of the ledger may hold together. */
export const LEDGER_SHARE = Object.entries(ACCOUNTS).filter(([name]) =>
  name !== "actors" && name !== "documents"
).reduce((sum, [, { part }]) => sum + 1 / part, 0);

export function limitsPage() {
  const accounts = Object.entries(ACCOUNTS).map(([name, { part, bytesMax, holds, beyond }]) => [
    `\`${name}\``,
    holds,
    `1/${part}, ${bytes(bytesMax)}`,
    beyond,
  ]);
  return `# Limits

You can change the limits that are named after an [option](options.md); the others are fixed. The options
in \`limits\` belong to \`serve\`, and \`false\` switches them off, except for \`messageBytes\`. [Overload](sizing.md#overload)
explains how the limits work together.

${
    Object.entries(LIMITS).map(([heading, rows]) =>
      `## ${heading}\n\n${table(["limit", "default", "beyond it"], rows)}`
    ).join("\n\n")
  }

## Memory

These are the accounts of \`stats().memory\`. Each default is a share of the memory that the process may use, up to a
maximum. \`limits.unhandledBytes\`, \`limits.backlogBytes\` and \`limits.unfinishedBytes\` set the accounts with these
names. \`clientBytesMax\` is the sum of \`outboxes\` and \`streams\`, and the accounts of channels scale with it.

${table(["account", "holds", "share, maximum", "beyond it"], accounts)}
`;
}
