import { expect, test } from "bun:test";
import { Actor } from "../../src/addons/actors/mod.ts";
import { defineEvents } from "../../src/addons/events/mod.ts";
import { Site } from "../addons/actors/site.ts";
import { failureOf } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";

const TOKEN = "a-token-that-is-long-enough-for-the-API";

class Box extends Actor {
  static events = defineEvents({ calls: { wait: {} }, serverCalls: { fill: {} } });
  calls = { wait: () => new Promise(() => {}) };
  serverCalls = { fill: () => this.storage.set("all", "x".repeat(16_777_000)) };
}

const kindOf = ({ code, reason }) => [code, reason];

test("an error keeps its reason between nodes, and over HTTP", async () => {
  await using site = await Site.start(2, { box: Box }, { serve: { apiToken: TOKEN } });
  const [host, other] = site.nodes;
  await host.all.get("box", "1").call("fill");
  const box = other.all.get("box", "1");
  const failures = [
    box.call("none"),
    box.request(""),
    other.cluster.requestNode(host.cluster.nodeId, "none", ""),
  ];
  expect((await Promise.all(failures.map(failureOf))).map(kindOf)).toEqual([
    ["unsupported", "unknown-call"],
    ["unsupported", "no-handler"],
    ["unsupported", "no-handler"],
  ]);
  const ask = async (path, init) => {
    const headers = { authorization: `Bearer ${TOKEN}`, "content-type": "application/json" };
    return kindOf(
      (await (await fetch(`${other.listener.url}/api/${path}`, { ...init, headers })).json()).error,
    );
  };
  const body = JSON.stringify({ set: { more: "y".repeat(1_000) } });
  expect(await ask("actors/box%2F1/repair", { method: "POST", body })).toEqual([
    "too-large",
    "storage-limit",
  ]);
  expect(await ask("nothing")).toEqual(["not-found", "unknown-route"]);
});

test("the requests of a client that has ended say why", async () => {
  await using site = await Site.start(1, { box: Box });
  const [node] = site.nodes;
  const wait = ({ client }) => failureOf(client.request('{"call":"wait"}'));
  const [ann, bob] = [await site.sdk(node, "box/1?user=ann"), await site.sdk(node, "box/1?user=bob")];
  const [annsFirst, bobsFirst] = [wait(ann), wait(bob)];
  await node.cluster.user("ann").close(4001, "removed by Cy");
  await until("her end", () => ann.ends.length > 0);
  bob.client.close();
  const failures = await Promise.all([annsFirst, wait(ann), bobsFirst, wait(bob)]);
  expect(failures.map(kindOf)).toEqual(
    ["unauthorized", "unauthorized", "node-lost", "closed"].map((code) => [code, "client-ended"]),
  );
  expect(failures[1].message).toContain("4001 removed by Cy");
  const read = failureOf(Array.fromAsync(ann.client.log("news").read()));
  expect(kindOf(await read)).toEqual(["unauthorized", "client-ended"]);
  await site.stop(node, { force: true });
});
