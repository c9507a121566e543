/** Ends the title of each `longTest`, so that the runner can select these tests by name. */
export const LONG_MARK = "(longTest)";

/**
 * The test files that take too long for a whole `npm test`.
 *
 * Each file has a list of the examples that `npm test` still runs. An example is a part of a test's full name
 * (`outer > inner`). `npm test -- --long` runs the file's other tests.
 */
export const LONG_TESTS = {
  // --- `npm run check` also runs these. ---
  "test/house/imports.test.ts": [],
  "test/house/source.test.ts": [],

  // --- Documents and actors ---
  "test/addons/actors/formats.test.ts": ["later format"],
  "test/addons/actors/keeping.test.ts": ["engine > are created once", "embedded > keep values"],
  "test/addons/hocuspocus/database.test.ts": [
    "built from a row",
    "the log wins",
    "the digest",
    "another node has open",
    "takes back no saved value",
    "tab is still open",
    "lacks the formatting",
  ],
  "test/addons/hocuspocus/keeping.test.ts": ["embedded > refuse each page"],
  "test/addons/hocuspocus/redis.test.ts": [
    "engine > get their template once",
    "with the store engine",
    "after FLUSHALL",
  ],

  // --- Installing and starting ---
  "test/house/getting.mixed.test.ts": [],
  "test/house/without_npm.mixed.test.ts": [],
  "test/house/worker.mixed.test.ts": [],
  "test/processes/start.mixed.test.ts": ["npm start exits with code 0 when all checks"],
  "test/processes/by_hand.mixed.test.ts": [],
  "test/server/node.mixed.test.ts": [
    "a node prints its address, serves clients",
  ],
  "test/cli/deploy.mixed.test.ts": ["Dockerfile"],
  "test/cli/deploy_engine.mixed.test.ts": [],
  "test/server/hot_reload.mixed.test.ts": [],
  "test/processes/ends_by_itself.mixed.test.ts": ["the process of a node on bun"],
  "test/rights/rights.mixed.test.ts": ["a ban holds although", "a ban reaches", "its place among"],
  "test/addons/stores/stores.test.ts": [
    "calls its listener at once",
    "in random sequences",
    "before a loss",
    "in a visible tab",
  ],

  // --- Browsers ---
  "test/delivery/channel/chat_faults.mixed.test.ts": [],
  "test/delivery/channel/chat_page.mixed.test.ts": [],
  "test/addons/react/example.mixed.test.ts": [],
  "test/addons/query/example.mixed.test.ts": [],
  "test/addons/hocuspocus/editor.mixed.test.ts": [],
  "test/addons/actors/game.mixed.test.ts": ["the unit tests"],
  "test/node/observe/console.mixed.test.ts": [],
  "test/cli/commands.mixed.test.ts": ["status, top and connections", "send, publish and subscribe"],
  "test/cli/data.mixed.test.ts": ["on bun", "an operator finds"],
  "test/addons/socket_io/recovery.mixed.test.ts": [],
  "test/client/browser.mixed.test.ts": ["a web page receives messages from another node"],
  "test/client/moving_page.mixed.test.ts": [],
  "test/client/stream_page.mixed.test.ts": [],
  "test/server/http_clients/buffered_page.mixed.test.ts": [],

  // --- Memory and bad input ---
  "test/node/memory.mixed.test.ts": ["a node frees the long replies"],
  "test/processes/bad_input.mixed.test.ts": ["on bun > a node keeps serving clients"],
  "test/processes/odd_names.mixed.test.ts": [],
  "test/processes/vanishing.mixed.test.ts": [],
  "test/server/bodies.mixed.test.ts": [],

  // --- Nodes that fail or leave. `npm test` runs rolling.mixed.test.ts. ---
  "test/processes/faults.mixed.test.ts": ["a killed node on bun"],
  "test/addons/socket_io/chat.mixed.test.ts": [],
  "test/addons/hocuspocus/sequences.mixed.test.ts": [],
  "test/processes/adversity.mixed.test.ts": [],
  "test/processes/leaving/at_once.mixed.test.ts": [],
  "test/processes/leaving/killed.mixed.test.ts": [],
  "test/processes/versions.mixed.test.ts": [],

  // --- Raft in processes. `npm test` runs leader_kills.mixed.test.ts. ---
  "test/raft/processes/lists.mixed.test.ts": [],
  "test/raft/processes/losses.mixed.test.ts": [],
  "test/raft/processes/witness.mixed.test.ts": [],
  "test/raft/storage/storage.mixed.test.ts": [],

  // --- Streams between processes ---
  "test/delivery/stream/processes/across.mixed.test.ts": ["from a node on bun to a node on deno"],
  "test/delivery/stream/processes/cuts.mixed.test.ts": [],
  "test/delivery/stream/processes/examples.mixed.test.ts": [],
  "test/delivery/stream/processes/upload.mixed.test.ts": [],

  // --- Consumers and backends ---
  "test/store/consumer/consumers.test.ts": [
    "in the embedded store > a ",
    "in the embedded store > erasing",
    "in Redis > a visit is heard",
    "a messageId survives a restart",
    "a user with tabs on two nodes comes online once",
  ],
  "test/store/consumer/failures.test.ts": [
    "every node names",
    "a gap is skipped",
    "skipAfterMs skips nothing",
  ],
  "test/store/consumer/model.test.ts": ["on the embedded store"],
  "test/store/consumer/redis.test.ts": [],
  "test/store/redis/owner.test.ts": ["a stranger neither reads nor writes"],
  "test/addons/backend/calls.test.ts": ["the backend signs in", "the backend decides", "each call fails"],
  "test/addons/backend/python.mixed.test.ts": [],

  // --- Clients and sockets, in real time ---
  "test/addons/centrifuge/clients.test.ts": [
    "the application's handlers get",
    "its sender's info",
    "in json > each connection joins",
  ],
  "test/addons/centrifuge/hostile.test.ts": ["what is no command", "what the node lacks"],
  "test/addons/centrifuge/outage.test.ts": [],
  "test/addons/centrifuge/sequences.test.ts": ["json: a room that began empty", "json: history() pages"],
  "test/addons/centrifuge/tokens.test.ts": [
    "a subscription's token grants",
    "expired tokens",
    "a refresh takes",
    "several at a time",
  ],
  "test/delivery/channel/bad_input.test.ts": ["a member's info > ", "a client that sends a name"],
  "test/client/lossless_move.test.ts": [
    "in a rolling restart",
    "behind a load balancer",
    "a moved client keeps its membership",
    "a moving client sees each join",
    "subscriptions that either side changes",
  ],
  "test/client/tokens.test.ts": [
    "a token of 60 kB",
    "newer than the token in the frame",
    "what one user has",
    "ends the client of another user at once",
  ],
  "test/node/truthful_health.test.ts": [
    "have another secret",
    "merely the first",
    "the view lists a node",
  ],
  "test/server/http_clients/nginx.mixed.test.ts": [],
  "test/server/http_clients/polls.test.ts": ["although answers are lost"],
  "test/server/http_clients/sequences.mixed.test.ts": ["the SDK's messages reach bun", "is refused on deno"],
  "test/server/adapter_ends.test.ts": [
    "a socket reports",
    "the client receives the code",
    "a socket sends",
    "a socket flushes",
    "handlers that fail > ",
  ],
  "test/addons/query/fetching.test.ts": [
    "in the channel plain:1",
    "shows each change at once",
    "an infinite query",
  ],
  "test/server/idle_connections.test.ts": [],
  "test/server/limits.test.ts": [
    "trustProxy > ",
    "clients get the status",
    "a client has to wait if it sends",
  ],
  "test/addons/socket_io/adapter.test.ts": [
    "events for clients > ",
    "if a client does not acknowledge in time",
    "an acknowledgement does not wait for the events of a third server",
    "a client that reconnects to another server",
  ],

  // --- Stored data ---
  "test/store/backup/backup.test.ts": ["everything is restored", "a backup of version 1"],
  "test/server/api_backup.test.ts": ["histories are listed", "only the right all", "a backup restores"],
  "test/store/redis/engine/contract.test.ts": [
    "the shared state in Raft",
    "the shared state in a single rented Redis",
  ],
  "test/store/log/embedded_faults.test.ts": [
    "a dataDir of format",
    "a damaged entry",
    "a node does not start",
  ],
  "test/store/move/rollout.test.ts": ["keeps its chat whole", "release 0.3 has switched"],
  "test/store/redis/applications.test.ts": [
    "a reader on another node",
    "a producer that",
    "a rolling restart",
  ],
  "test/store/log/scrub.test.ts": ["erased texts leave all files"],

  // --- Random faults in virtual time ---
  "test/operations/operations.test.ts": ["each kind of an operator's steps"],
  "test/raft/node/upheaval.test.ts": [],
  "test/raft/node/witness_lost_log.test.ts": [],

  // --- Brokers that fail. `npm test` runs redis_faults.test.ts. ---
  "test/store/redis/cluster_faults.test.ts": [],
  "test/store/redis/new_master.test.ts": ["all leave the former master"],
  "test/store/redis/planned_failover.test.ts": ["loses no message, key"],
  "test/store/redis/replicas.test.ts": [
    "writes and their retries get timeout",
    "loses its connection gets timeout",
    "has a flag and a variable",
  ],
  "test/store/redis/loss_checks.test.ts": ["a loss is told once", "a backup of Redis"],
  "test/store/redis/providers.test.ts": [],
  "test/delivery/latest/latest.test.ts": [
    "current value once",
    "has little on its way",
    "format 1",
    "are deleted by erase",
  ],
  "test/delivery/latest/sequences.test.ts": ["with Redis"],
  "test/store/redis/crowding.test.ts": ["leaves a large history alone", "the largest of 60 rooms"],
  "test/store/redis/warnings.test.ts": [],
  "test/store/redis/sentinel_faults.test.ts": [],
  "test/store/redis/server_faults.test.ts": [],
  "test/processes/brokers.mixed.test.ts": [],
  "test/processes/broker_refusals.mixed.test.ts": [],
  "test/processes/no_broker.mixed.test.ts": [],
  "test/transports/brokers/hybrid_faults.test.ts": [],
  "test/transports/brokers/rabbitmq_faults.test.ts": [],
  "test/transports/brokers/redis_cluster_faults.test.ts": [],
  "test/transports/brokers/redis_http_faults.test.ts": [],
  "test/transports/brokers/redis_sentinel_faults.test.ts": [],
};
