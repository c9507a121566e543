import { describe, expect, test } from "bun:test";
import { ConnectionHealth } from "../../src/node/stale_connections.ts";
import type { LocalConnection } from "../../src/delivery/connection/local_connection.ts";
import { Outboxes } from "../../src/delivery/connection/outboxes.ts";
import { FakeSink } from "../support/fake_sink.ts";
import { SimClock } from "../support/sim_clock.ts";

const DETAILS = {
  endpoint: "/ws",
  remoteAddress: null,
  connectedAt: 0,
  userId: null,
  ownId: false,
  tags: {},
};

/** Returns the connections of a node, and a health check for them. */
function node() {
  const clock = new SimClock();
  const outboxes = new Outboxes(clock);
  const connections = new Map<number, LocalConnection>();
  const health = new ConnectionHealth({ localConnections: () => connections.values() });
  let handle = 0;
  return {
    /** A `provided` connection is stale at once, because this node has no provider. */
    connect(connectionId: string, provided = false): LocalConnection {
      const outbox = outboxes.open(new FakeSink(clock));
      const connection = { connectionId, handle: ++handle, details: DETAILS, outbox, provided };
      connections.set(handle, connection);
      return connection;
    },
    disconnect: (connection: LocalConnection) => void connections.delete(connection.handle),
    /** Runs the health check once. Returns the ids of the stale connections that it found. */
    stale: () => [...health.stale(undefined)].map(({ connection }) => connection.connectionId),
  };
}

describe("ConnectionHealth", () => {
  test("the health check reports no stale connections while all sockets are open", () => {
    const { connect, stale } = node();
    connect("a");
    connect("b");
    expect([stale(), stale()]).toEqual([[], []]);
  });

  test("the health check reports a connection as stale if its provider no longer knows the connection", () => {
    const { connect, stale } = node();
    connect("a");
    connect("b", true);
    expect(stale()).toEqual(["b"]);
  });

  test("a connection is reported as stale if it is still closing at the second health check", () => {
    const { connect, stale } = node();
    connect("alice").outbox.close(1000, "");
    expect(stale()).toEqual([]);
    expect(stale()).toEqual(["alice"]);
  });

  test("a socket whose send() has failed counts as stale only at the second health check", () => {
    const { connect, stale } = node();
    const { outbox } = connect("alice");
    outbox.sink.send = () => false;
    outbox.send("late", 4, () => {});
    expect(stale()).toEqual([]);
    expect(stale()).toEqual(["alice"]);
  });

  test("a closed socket does not count as stale while its last messages wait", () => {
    const { connect, stale } = node();
    const { outbox } = connect("alice");
    outbox.closed();
    Object.assign(outbox.sink, { isPaused: true });
    expect([stale(), stale()]).toEqual([[], []]);
  });

  test("the health check splits 40,000 connections into batches without skipping a connection", () => {
    const { connect, stale } = node();
    for (let count = 0; count < 40_000; count++) {
      connect(`connection-${count}`, count % 20_000 === 3);
    }
    expect([stale(), stale(), stale()]).toEqual([["connection-3"], ["connection-20003"], []]);
  });

  test("a health check finds stale connections even if connections open and close in the middle of its scan", () => {
    const { connect, disconnect, stale } = node();
    const connections = Array.from(
      { length: 20_000 },
      (_, index) => connect(`connection-${index}`, index === 19_999),
    );
    expect(stale()).toEqual([]);
    for (const connection of connections.slice(0, 19_000)) disconnect(connection);
    connect("late", true);
    expect(stale()).toEqual(["connection-19999", "late"]);
  });
});
