import { readFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "./install.mjs";
import { runsOnOne, testFiles } from "./runner.mjs";

/**
 * The scenarios of `npm run verify -- NAME`. `claim` says what a scenario checks, and `files` are its test
 * files. The files run on all runtimes, or, with `onOneRuntime`, on those that `npm test` would choose. They run
 * their full number of rounds unless the scenario is `reduced`. The tests report measurements with `report()` in
 * test/support/measure.ts. A scenario that `needs` an environment variable only runs if the variable is set or the
 * scenario is named on the command line. `npm run verify -- --list` prints each `claim` and `usage`.
 *
 * In `npm run verify -- release`, a file runs with the rounds of `npm test`, but with all its tests, also each
 * `longTest`. If `npm test` runs it on one runtime, it runs on another one. `short` changes this for some files:
 * - `env`: environment variables, such as those that set a duration.
 * - `only`: parts of the names of the only tests to run.
 * - `full`: the file runs its full number of rounds.
 */
export const scenarios = {
  runtimes: {
    claim: "Each test that npm test runs on one runtime passes on all three.",
    files: testFiles().filter(runsOnOne),
    reduced: true,
  },
  house: {
    claim: "Imports follow the layers, and the library can be used from a URL, from a clone and from npm.",
    files: [
      "test/house/imports.test.ts",
      "test/house/source.test.ts",
      "test/house/getting.mixed.test.ts",
      "test/house/without_npm.mixed.test.ts",
    ],
  },
  installing: {
    claim:
      "The package works when it is installed from a git URL, and with Jest and TypeScript 5 in CommonJS. " +
      "npm, pnpm, Yarn and Bun install the tarball, and publint and attw find no problem in it.",
    files: ["test/house/installing.verify.ts", "test/house/managers.verify.ts"],
  },
  applications: {
    claim: "From the packed package, the modules for applications work on all runtimes and in Vite. " +
      "In Chromium, the example survives a reload, a stop, a rolling restart and a killed node.",
    files: [
      "test/house/subpaths.verify.ts",
      "test/addons/react/example.mixed.test.ts",
      "test/addons/socket_io/recovery.mixed.test.ts",
    ],
  },
  together: {
    claim:
      "Chromium drives the example behind nginx through 200 random steps of users, networks and nodes, on disks and with Redis. " +
      "Whenever the tabs have settled, each shows exactly what its user should see.",
    usage: "FLOTILLA_SEED and TOGETHER_STORE (disk, engine or memory) choose one run, and TOGETHER_STEPS " +
      "shortens it.",
    files: ["test/addons/react/together/together.verify.ts"],
    short: {
      "test/addons/react/together/together.verify.ts": {
        env: { TOGETHER_STORE: "disk,engine", TOGETHER_STEPS: "40" },
      },
    },
  },
  frameworks: {
    claim:
      "Chromium drives the examples for Next.js, SvelteKit and Nuxt with the packed package: in development through a hot reload " +
      "and a restart, and built, on two replicas with Redis, through a SIGTERM. No message is missed or doubled. " +
      "The guide's programs for Hono, Elysia and Bun.serve run as they are, and under PM2 its clients move in a reload.",
    usage: "It installs the last commit's package and the frameworks, so it needs the npm registry.",
    files: [
      "test/frameworks/guide.verify.ts",
      "test/frameworks/examples.verify.ts",
      "test/frameworks/cores.verify.ts",
    ],
  },
  clients: {
    claim:
      "With each store, the SDK and centrifuge over all their transports, and EventSource, share a room on three nodes behind nginx. " +
      "Through rolling restarts and kills, all get each acknowledged message once and in one order. " +
      "Chromium falls back to HTTP by itself.",
    usage: "CLIENTS_STORE (embedded or engine) chooses one store.",
    files: ["test/clients/clients.verify.ts"],
    short: {
      "test/clients/clients.verify.ts": { env: { CLIENTS_STORE: "embedded" } },
    },
  },
  operators: {
    claim:
      "A real Prometheus counts what a run has done, Chromium drives the console, and the packed command is a complete server.",
    files: [
      "test/node/observe/prometheus.verify.ts",
      "test/node/observe/console.mixed.test.ts",
      "test/cli/serve.verify.ts",
      "test/cli/commands.mixed.test.ts",
    ],
  },
  "large-backup": {
    claim:
      "A backup of 1 GB passes the command and the HTTP API on each runtime, and no process takes 500 MB.",
    files: ["test/cli/large_backup.verify.ts"],
    short: {
      "test/cli/large_backup.verify.ts": { env: { BACKUP_MB: "100" } },
    },
  },
  links: {
    claim:
      "Sessions deliver exactly once and in order over a faulty network; control messages never wait for data.",
    files: [
      "test/peers/link/session.test.ts",
      "test/peers/link/handshake.test.ts",
      "test/peers/link/crossing.test.ts",
      "test/peers/link/recovery.test.ts",
    ],
    short: {
      "test/peers/link/session.test.ts": { full: true },
    },
  },
  quality: {
    claim:
      "Quality scores rank near, far, jittery and flapping links at least ten points apart, and recover.",
    files: ["test/peers/link/liveness.test.ts"],
  },
  "exactly-once": {
    claim:
      "Three nodes exchange 100,000 messages in each direction, exactly once and in order, despite packet loss, duplicates, reordering and 20 lost connections.",
    files: ["test/node/exactly_once.test.ts"],
    short: {
      "test/node/exactly_once.test.ts": { full: true },
    },
  },
  claims: {
    claim:
      "When two nodes claim the same 1,000 connections at once, even across a partition, all nodes agree on one owner for each.",
    files: ["test/node/double_claim.test.ts", "test/delivery/directory/races.test.ts"],
    short: {
      "test/node/double_claim.test.ts": { full: true },
    },
  },
  size: {
    claim: "Fifty nodes in one process form one cluster.",
    files: ["test/node/size.test.ts"],
  },
  adversity: {
    claim: "An hour of faults, floods, forged packets and random schedules breaks no guarantee.",
    files: [
      "test/peers/link/model.test.ts",
      "test/peers/link/wire_fuzz.test.ts",
      "test/peers/link/mutated_packets.test.ts",
      "test/peers/link/handshake.test.ts",
      "test/peers/link/crossing.test.ts",
      "test/peers/link/paths.test.ts",
      "test/peers/link/outsider.test.ts",
      "test/node/registering.test.ts",
      "test/delivery/router/model.test.ts",
      "test/delivery/router/frames.test.ts",
      "test/server/adapter_ends.test.ts",
      "test/server/limits.test.ts",
      "test/transports/ws.test.ts",
      "test/processes/bad_input.mixed.test.ts",
      "test/processes/odd_names.mixed.test.ts",
      "test/processes/vanishing.mixed.test.ts",
      "test/processes/adversity.mixed.test.ts",
    ],
  },
  guards: {
    claim:
      "A test fails for each check of authentication, replay, exactly-once delivery or Raft's safety that is removed.",
    files: ["test/house/guards.verify.ts"],
  },
  attack: {
    claim:
      "Nodes with 512 MB of memory and 1,024 file descriptors survive hostile connections of all kinds, and 600 honest clients lose no message. Other nodes can join meanwhile. ATTACK_SECONDS=600 is the full length.",
    files: ["test/processes/attack/attack.verify.ts"],
    short: {
      "test/processes/attack/attack.verify.ts": {
        env: { ATTACK_SECONDS: "30" },
        only: ["nodes with little memory survive", "a node on node accepts"],
      },
    },
  },
  rooms: {
    claim:
      "While nodes are killed, paused, cut off and restarted, no subscriber that stays connected misses, repeats or reorders a publication, and afterwards all nodes know the same members. " +
      "This also holds with engine while its Redis Cluster is resharded and, with direct links, a master is flushed or killed. " +
      "ROOMS_SECONDS=400 is the full length for each of the five ways.",
    files: [
      "test/delivery/channel/model.test.ts",
      "test/delivery/channel/presence_model.test.ts",
      "test/delivery/channel/rights_model.test.ts",
      "test/processes/rooms/rooms.verify.ts",
    ],
    short: {
      "test/processes/rooms/rooms.verify.ts": {
        env: { ROOMS_SECONDS: "15" },
        only: ["over ws,", "with engine and links over Redis"],
      },
    },
  },
  raft: {
    claim:
      "In simulation, the replicated state stays linearizable through crashes, partitions and lost messages.",
    files: [
      "test/raft/node/forming.test.ts",
      "test/raft/node/reforming.test.ts",
      "test/raft/node/members.test.ts",
      "test/raft/node/orchestrator.test.ts",
      "test/raft/node/linearizable.test.ts",
    ],
  },
  logs: {
    claim:
      "In simulation, the embedded store keeps the promises of logs through crashes, lost disks, partitions and changes of members, and three planted bugs are found.",
    files: ["test/store/log/simulation.test.ts"],
    onOneRuntime: true,
  },
  erasing: {
    claim:
      "Through random erasures, evictions and restarts, all copies stay equal, and no file keeps an erased text.",
    files: ["test/store/log/scrub.test.ts"],
    onOneRuntime: true,
  },
  history: {
    claim:
      "While nodes are killed, paused and restarted for ten minutes, every acknowledged publication reaches every client once and in one order, with each store. After Redis has lost a master, a client may be told instead.",
    files: ["test/processes/history/history.verify.ts"],
    short: {
      "test/processes/history/history.verify.ts": { env: { HISTORY_SECONDS: "30" } },
    },
  },
  operations: {
    claim: "While clients chat, flotilla serve goes through each kind of an operator's steps. " +
      "Graceful steps lose nothing, and clients are told of each other loss.",
    files: ["test/operations/processes.verify.ts"],
  },
  index: {
    claim:
      "With an index that fails over, is flushed, fails and sweeps, while nodes crash and are cut off, nothing is missed in 500 runs. " +
      "The suites of channels, moves, streams and consumers also pass with an index.",
    files: [
      "test/peers/circle/model.test.ts",
      "test/peers/circle/circles.test.ts",
      "test/peers/circle/suites.mixed.test.ts",
      "test/store/redis/engine/index.test.ts",
    ],
    onOneRuntime: true,
    short: {
      "test/peers/circle/model.test.ts": { full: true, env: { FLOTILLA_SEEDS: "40" } },
      "test/peers/circle/suites.mixed.test.ts": {
        full: true,
        only: [
          "delivery/channel/history",
          "delivery/channel/clients",
          "node/drain",
          "delivery/stream/faults",
        ],
      },
    },
  },
  engine: {
    claim:
      "With one Redis and with a Redis Cluster, nameless nodes go from 1 to 5 to 0 to 2, and a master is killed. The Redis Cluster is also resharded. " +
      "Each acknowledged publication arrives once and in order, clients hear of a gap only after their room's master has changed, and tokens never go back. " +
      "After each step, every node reaches each connection, user and room without history.",
    files: ["test/store/redis/engine/processes.verify.ts"],
    short: {
      "test/store/redis/engine/processes.verify.ts": {
        only: ["is killed, on one server", "clients chat over ws"],
      },
    },
  },
  backends: {
    claim:
      "With each store, clients chat for five minutes while nodes are killed and deployed, and backends fail. " +
      "PostgreSQL and a webhook then have each kept message exactly once and no other, and know who is online. " +
      "Each committed row of an outbox is published once.",
    usage:
      "BACKENDS_SECONDS shortens the five minutes, and BACKENDS_STORE (embedded or engine) chooses one " +
      "store.",
    files: [
      "test/store/consumer/model.test.ts",
      "test/store/consumer/redis.test.ts",
      "test/addons/postgres/outbox.test.ts",
      "test/addons/postgres/faults.mixed.test.ts",
      "test/addons/postgres/command.mixed.test.ts",
      "test/addons/postgres/pooler.verify.ts",
      "test/addons/backend/postgres/example.verify.ts",
      "test/addons/backend/postgres/faults.verify.ts",
    ],
    short: {
      "test/addons/backend/postgres/faults.verify.ts": { env: { BACKENDS_SECONDS: "20" } },
    },
  },
  "move-to-redis": {
    claim:
      "Three embedded nodes with 10,000 histories move to Redis while clients chat, also if the leader is killed. " +
      "Clients get nothing twice, miss nothing, and are told of no loss.",
    files: [
      "test/store/move/processes.verify.ts",
      "test/store/move/rollout.test.ts",
    ],
    onOneRuntime: true,
    short: {
      "test/store/move/processes.verify.ts": { only: ["the leader is killed during the copy"] },
    },
  },
  "operations-simulated": {
    claim: "The same holds in 500 random sequences of these steps, and the simulation finds planted bugs.",
    files: ["test/operations/operations.test.ts"],
    onOneRuntime: true,
  },
  "raft-processes": {
    claim:
      "Real nodes lose no acknowledged write when nodes are killed, wiped or restarted, and nodes with different node lists form no cluster.",
    files: [
      "test/raft/processes/leader_kills.mixed.test.ts",
      "test/raft/processes/losses.mixed.test.ts",
      "test/raft/processes/lists.mixed.test.ts",
    ],
  },
  streams: {
    claim:
      "A stream of 1 GiB arrives complete between all pairs of runtimes, in every delivery mode, despite lost connections, as fast as the client reads.",
    files: [
      "test/delivery/stream/processes/across.mixed.test.ts",
      "test/delivery/stream/processes/cuts.mixed.test.ts",
      "test/delivery/stream/processes/upload.mixed.test.ts",
      "test/client/stream_page.mixed.test.ts",
    ],
  },
  brokers: {
    claim:
      "After each of ten consecutive failures of Redis or RabbitMQ the cluster recovers by itself, and it never reports a false outcome. Attackers at the brokers can neither read nor change its messages.",
    files: [
      "test/transports/brokers/redis_faults.test.ts",
      "test/transports/brokers/redis_cluster_faults.test.ts",
      "test/transports/brokers/redis_sentinel_faults.test.ts",
      "test/transports/brokers/redis_http_faults.test.ts",
      "test/transports/brokers/rabbitmq_faults.test.ts",
      "test/transports/brokers/hybrid_faults.test.ts",
    ],
  },
  alarms: {
    claim:
      "Through deploys, crashes and the life of a real Redis, each kind of reader hears of a gap if something is " +
      "missing, and no graceful step causes one. It runs for ten minutes on each of four stores.",
    usage: "ALARMS_SECONDS shortens the ten minutes, and ALARMS_STORE (server, sentinel, cluster or " +
      "embedded) chooses one store. ALARMS_STEPS and ALARMS_DATA choose steps and kinds of data, as " +
      "lists with commas. ALARMS_TRACE=1 prints the steps.",
    files: ["test/alarms/alarms.verify.ts"],
    onOneRuntime: true,
    short: { "test/alarms/alarms.verify.ts": { env: { ALARMS_SECONDS: "1" } } },
  },
  greedy: {
    claim:
      "One user within all default limits cannot take a node of 512 MB or its store from the others, and ordinary heavy " +
      "use is possible. After a ban and erasing, the cluster has room again. It runs on each runtime and both stores.",
    files: ["test/greedy/greedy.verify.ts"],
    onOneRuntime: true,
    short: { "test/greedy/greedy.verify.ts": { env: { GREEDY_RUNTIME: "node", GREEDY_STORE: "engine" } } },
  },
  rights: {
    claim:
      "A ban or a removal holds on each kind of client although links are cut, Redis is away, or the user's node is " +
      "paused or drained. No late order throws out who was let back in. It runs for ten minutes on each of four stores.",
    usage: "RIGHTS_SECONDS shortens it, RIGHTS_STORE chooses one store, and RIGHTS_TRACE=1 prints the " +
      "steps.",
    files: ["test/rights/rights.verify.ts"],
    onOneRuntime: true,
    short: { "test/rights/rights.verify.ts": { env: { RIGHTS_SECONDS: "1" } } },
  },
  actors: {
    claim:
      "In 500 simulated sequences of crashes, freezes, cut links, drains and faults of the store, each actor has one history, " +
      "with each acknowledged message once. After 100,000 writes, a journal is below three times its storage plus 128 KiB. " +
      "20,000 actors are created, handed over, and recovered after a kill.",
    usage: "ACTORS_SEEDS replaces the 500 seeds of the simulation, and ACTORS_COUNT the 20,000 actors.",
    files: [
      "test/addons/actors/simulation.test.ts",
      "test/addons/actors/keeping.test.ts",
      "test/addons/actors/crowd.verify.ts",
    ],
    onOneRuntime: true,
    short: { "test/addons/actors/crowd.verify.ts": { env: { ACTORS_COUNT: "500" } } },
  },
  documents: {
    claim:
      "Through deploys, crashes, freezes and outages of the store and the database, all pages of a document, a new page and " +
      "the database agree, and have each edit that was shown as saved. It runs for ten minutes on each of two stores.",
    usage: "DOCUMENTS_SECONDS shortens it, DOCUMENTS_STORE (embedded or engine) chooses one store, and " +
      "DOCUMENTS_TRACE=1 prints the steps.",
    files: [
      "test/addons/hocuspocus/sequences.verify.ts",
      "test/addons/hocuspocus/keeping.test.ts",
      "test/addons/hocuspocus/redis.test.ts",
    ],
    onOneRuntime: true,
    short: { "test/addons/hocuspocus/sequences.verify.ts": { env: { DOCUMENTS_SECONDS: "1" } } },
  },
  hocuspocus: {
    claim:
      "The tests of documents pass with the oldest and the newest Hocuspocus and Yjs that the package allows.",
    usage: "It installs these versions from npm into a temporary folder.",
    files: ["test/addons/hocuspocus/versions.verify.ts"],
    onOneRuntime: true,
  },
  night: {
    claim:
      "On each store, 50,000 clients of all kinds come and go in twenty minutes, beside deploys, kills, tunnels and " +
      "a failover of Redis. No reader has an untold gap or a false alarm. Actors' calls, views, alarms and versions hold, " +
      "and so do reauthorize(), erasing, the outbox, a rollout of an actor's class and a contended lease. Afterwards, " +
      "the node that was never stopped and Redis hold about as much as after warming up.",
    usage: "NIGHT_SECONDS shortens the twenty minutes, NIGHT_STORE (embedded or engine) chooses one store, " +
      "and NIGHT_TRACE=1 prints the steps. NIGHT_RUNTIME chooses the node that is never stopped, and " +
      "NIGHT_SNAPSHOTS names a folder for its heap snapshots.",
    files: ["test/night/night.verify.ts"],
    onOneRuntime: true,
    short: { "test/night/night.verify.ts": { env: { NIGHT_SECONDS: "60" } } },
  },
  browsers: {
    claim:
      "In Debian's Firefox and WebKitGTK, the SDK gets and sends each message once, and a stream whole, through a " +
      "deploy and a cut, on a WebSocket and over HTTP.",
    files: ["test/browsers/browsers.verify.ts"],
  },
  hosts: {
    claim:
      "Three nodes, their store and a balancer run on hosts in network namespaces. Through power losses, cuts, a zone " +
      "split, packet loss, delay and an outage of the store, nothing confirmed is lost, no lease has two holders, and " +
      "all heals by itself. It measures how long users wait.",
    usage:
      "It needs root on Linux, and names the programs that it lacks; it runs unnamed only if HOSTS_LAB is set. " +
      "HOSTS_SETUP (direct, engine or disks) and HOSTS_FAULT (see test/hosts/lab/faults.ts) choose parts, separated " +
      "by commas. HOSTS_TRACE=1 prints the logs.",
    needs: "HOSTS_LAB",
    files: ["test/hosts/hosts.verify.ts"],
    onOneRuntime: true,
    short: { "test/hosts/hosts.verify.ts": { env: { HOSTS_FAULT: "zone-split" } } },
  },
  latest: {
    claim:
      "In channels with latest, every kind of client ends with the newest value, and the SDK never goes back, through " +
      "stalls, deploys and crashes.",
    files: ["test/delivery/latest/sequences.test.ts"],
    onOneRuntime: true,
  },
  crowding: {
    claim:
      "With noeviction and with volatile-lru, a client that floods one room for two minutes costs no other room a message.",
    files: ["test/store/redis/crowding.test.ts"],
    onOneRuntime: true,
  },
  "redis-replicas": {
    claim:
      "By default, twenty kills of a master whose replica lags lose no acknowledged message, move of an actor or edit of a document, and a frozen replica delays no write for two seconds. With redisReplicas: 0, the kills lose some.",
    files: ["test/store/redis/master_kills.test.ts", "test/store/redis/master_kills.verify.ts"],
  },
  "socket.io": {
    claim: "The adapter for Socket.IO passes the tests that Socket.IO has for adapters, on three nodes.",
    usage: "Set SOCKET_IO_TESTS to the folder packages/socket.io-adapter/test of a clone of Socket.IO. Use " +
      "a quiet machine: two tests allow only 50 ms for acknowledgements.",
    files: ["test/addons/socket_io/upstream.verify.ts"],
    needs: "SOCKET_IO_TESTS",
  },
  "durable-streams": {
    claim:
      "Logs over HTTP pass the conformance tests of Durable Streams, without forks, on each runtime and store.",
    files: ["test/server/logs/conformance.verify.ts"],
    short: {
      "test/server/logs/conformance.verify.ts": { only: ["the embedded store passes", "live reads outlast"] },
    },
  },
  leaving: {
    claim: "No client and no message is lost when nodes shut down alone, together or one after another.",
    files: [
      "test/node/drain.test.ts",
      "test/client/moving.test.ts",
      "test/client/moving_page.mixed.test.ts",
      "test/processes/leaving/rolling.mixed.test.ts",
      "test/processes/leaving/at_once.mixed.test.ts",
      "test/processes/leaving/killed.mixed.test.ts",
    ],
  },
  upgrade: {
    claim:
      "The nodes of a cluster of release 0.6.0 are replaced one by one under traffic. SDKs of both releases stay connected, and no acknowledged write is lost. " +
      "Histories in each store stay whole, and reach each client once and in order. " +
      "A cluster of 0.5.0 keeps its data in Redis. Needs the git history.",
    files: [
      "test/processes/upgrade/upgrade.verify.ts",
      "test/processes/upgrade/histories.verify.ts",
      "test/store/redis/owner_releases.verify.ts",
    ],
    short: {
      "test/processes/upgrade/upgrade.verify.ts": {
        only: ["over WebSockets, with its state on disk"],
      },
    },
  },
  processes: {
    claim:
      "A killed or paused node is removed in time and can rejoin, on every runtime, and no message is falsely reported as delivered.",
    files: [
      "test/processes/faults.mixed.test.ts",
      "test/processes/start.mixed.test.ts",
      "test/processes/ends_by_itself.mixed.test.ts",
    ],
  },
};

const listed = new Set(Object.values(scenarios).flatMap(({ files, reduced }) => reduced ? [] : files));
const isScaled = (file) => /\/support\/(scale|long_test)\.ts"/.test(readFileSync(join(root, file), "utf8"));

// `npm test` runs some test files with fewer cases or rounds. `remaining` runs those files in full, unless a
// scenario above already does.
scenarios.remaining = {
  claim:
    "The tests that npm test shortens, and that no other scenario has, pass with all their cases and rounds.",
  files: testFiles().filter((file) => !listed.has(file) && isScaled(file)),
};
