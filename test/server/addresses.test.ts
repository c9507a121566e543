/** The default limits for an address: an office fits, and a possible proxy is spared by all of them. */
import { describe, expect, test } from "bun:test";
import { Actor } from "../../src/addons/actors/mod.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { ConnectionLimiter } from "../../src/server/sockets/connection_limiter.ts";
import { clientSettings } from "../../src/server/sockets/listen.ts";
import { Site as ActorSite } from "../addons/actors/site.ts";
import { Site as DocumentSite } from "../addons/hocuspocus/site.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";

const OFFICE = { address: "203.0.113.7", port: 0, loopback: false };
const STRANGER = { ...OFFICE, address: "203.0.113.8" };
/** 50 people have three tabs, each with its main connection and 30 actors. */
const OFFICE_SOCKETS = 50 * 3 * 31;

function limiterOf(connectionsMax, limits = {}) {
  const settings = clientSettings({ limits }, { clock: new SimClock(), logger: silentLogger });
  return new ConnectionLimiter(settings, connectionsMax);
}

/** Returns the visits of the clients that get in at one moment. */
function crowd(limiter, count, from = OFFICE) {
  return Array.from({ length: count }, () => limiter.enter(from)).filter((each) =>
    !(each instanceof Response)
  );
}

describe("one address", () => {
  test("has room for a whole office that connects at once", () => {
    expect(crowd(limiterOf(14_000), OFFICE_SOCKETS).length).toBe(OFFICE_SOCKETS);
  });

  test.each([[700, 525], [6_000, 4_500], [Infinity, 5_000]])(
    "cannot fill a node for %d clients",
    (connectionsMax, admitted) => {
      const limiter = limiterOf(connectionsMax);
      expect([crowd(limiter, 6_000).length, crowd(limiter, 100, STRANGER).length]).toEqual([admitted, 100]);
    },
  );

  test("may fill a node if connectionsPerAddress says so", () => {
    expect(crowd(limiterOf(700, { connectionsPerAddress: 700 }), 701).length).toBe(700);
  });

  test("gets only one burst of new connections, even if they close at once", () => {
    const limiter = limiterOf(Infinity);
    for (const visit of crowd(limiter, 5_000)) limiter.leave(visit);
    expect(crowd(limiter, 1).length).toBe(0);
  });

  test("keeps its burst if newConnectionsPerSecond is raised", () => {
    expect(crowd(limiterOf(Infinity, { newConnectionsPerSecond: 200 }), OFFICE_SOCKETS).length).toBe(
      OFFICE_SOCKETS,
    );
  });
});

// With another proxy in the list, the loopback address is that of an ordinary client.
describe.each([
  ["may be a proxy's do not share", {}, false],
  ["is no proxy's share", { trustProxy: ["10.0.0.1"] }, true],
])("anonymous clients whose address %s", (_, serve, isShared) => {
  class Board extends Actor {
    onMessage(connection, note) {
      this.storage.set(connection.id, note);
      connection.send("kept");
    }
  }

  async function pin(site, name, note) {
    const client = site.plain(site.nodes[0], `board/${name}`);
    await client.opened;
    client.socket.send(note);
    void client.closed.then(([, reason]) => client.heard.push(reason));
    await client.hears(1);
    return client.heard[0];
  }

  test("newActorsPerHour", async () => {
    await using site = await ActorSite.start(1, { board: Board }, { newActorsPerHour: 1, serve });
    expect(await pin(site, "1", "hi")).toBe("kept");
    expect(await pin(site, "2", "hi")).toMatch(isShared ? /newActorsPerHour/ : /^kept$/);
  }, 30_000);

  test("the userBytesPerHour of actors", async () => {
    await using site = await ActorSite.start(1, { board: Board }, { userBytesPerHour: 150_000, serve });
    expect(await pin(site, "1", "x".repeat(100_000))).toBe("kept");
    expect(await pin(site, "2", "x".repeat(100_000))).toMatch(isShared ? /^hourly-limit/ : /^kept$/);
  }, 30_000);

  test("the userBytesPerHour of documents", async () => {
    await using site = await DocumentSite.start(1, { userBytesPerHour: 150_000, serve });
    const ends = [];
    for (const name of ["1", "2"]) {
      const page = site.page(site.nodes[0], name);
      page.type("x".repeat(100_000));
      const { provider } = page;
      await until(
        "an answer",
        () => page.ends.length > 0 || (provider.synced && !provider.hasUnsyncedChanges),
        20_000,
      );
      ends.push(...page.ends);
    }
    expect(ends).toEqual(isShared ? ["hourly-limit"] : []);
  }, 30_000);
});
