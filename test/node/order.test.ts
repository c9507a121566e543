/** The parts of a node depend on the order in which they hear of a peer, and in which they stop. */
import { expect, test } from "bun:test";
import { createCluster } from "../../mod.ts";
import { Channels } from "../../src/delivery/channel/channels.ts";
import { Directory } from "../../src/delivery/directory/directory.ts";
import { ClusterRouter } from "../../src/delivery/router/router.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { ClusterLinks } from "../../src/peers/link/links.ts";
import * as PORTS from "../../src/peers/link/ports.ts";
import { RaftNode } from "../../src/raft/raft_node.ts";
import { Consumers } from "../../src/store/consumer/consumers.ts";

const OPTIONS = { nodeId: "a", dev: true, logger: silentLogger };

function onCall(held, { prototype }, method, note) {
  const original = prototype[method];
  prototype[method] = function (...args) {
    note(...args);
    return original.apply(this, args);
  };
  held.defer(() => prototype[method] = original);
}

test("the directory hears of a peer before those who use it, and the application last", async () => {
  using held = new DisposableStack();
  const names = [];
  onCall(held, ClusterLinks, "register", (port) => {
    names.push(Object.keys(PORTS).find((name) => name.endsWith("_PORT") && PORTS[name] === port));
  });
  await using _cluster = createCluster(OPTIONS);
  expect(names.slice(0, 4)).toEqual(["DIRECTORY_PORT", "ROUTER_PORT", "RAFT_PORT", "STREAM_PORT"]);
  const later = [
    "LOGS",
    "SUBSCRIPTIONS",
    "MEMBERS",
    "HISTORY",
    "PUBLISHER",
    "BANS",
    "NODE_REQUESTS",
    "MOVES",
  ]
    .map((name) => `${name}_PORT`);
  expect(names.filter((name) => later.includes(name))).toEqual(later);
  expect(names.slice(-2)).toEqual(["STATUS_PORT", "GREETING_PORT"]);
});

test("a shutdown stops the parts from the top down", async () => {
  using held = new DisposableStack();
  const calls = [];
  const watched = [
    [Consumers, "stop"],
    [RaftNode, "leave"],
    [ClusterRouter, "stop"],
    [Channels, "stop"],
    [ClusterLinks, "stop"],
    [RaftNode, "stop"],
    [Directory, "stop"],
    [Channels, "end"],
  ];
  const nameOf = ([part, method]) => `${part.name}.${method}`;
  for (const each of watched) onCall(held, ...each, () => calls.push(nameOf(each)));
  const cluster = createCluster(OPTIONS);
  await cluster.start();
  await cluster.shutdown();
  expect(calls).toEqual(watched.map(nameOf));
});
