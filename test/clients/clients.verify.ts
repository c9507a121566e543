/** Clients of all protocols and transports share one room behind nginx, while its nodes are deployed and killed. */
import { expect, test } from "bun:test";
import process from "node:process";
import { openBrowser } from "../support/browser.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder } from "../support/getting.ts";
import { report } from "../support/measure.ts";
import { startNginx } from "../support/nginx.ts";
import { startRedis } from "../support/redis.ts";
import { checkHistory, checkMembers, expectSame, historyAt } from "./audit.ts";
import { Backend } from "./backend.ts";
import { Crowd, writePage } from "./crowd.ts";
import { Fleet } from "./fleet.ts";
import { messageOf, ROOM } from "./kinds.ts";
import { countRequests, directivesOf } from "./proxy.ts";
import { Writer } from "./writer.ts";

const STORES = process.env.CLIENTS_STORE?.split(",") ?? ["embedded", "engine"];
const ROUNDS = 2;

/** Each round kills a node, and then restarts all in turn. Resolves with how often it has done what. */
async function disturb(fleet, crowd, store, talk) {
  const counts = { kills: 0, killsOfLeader: 0, clientsOfKilled: 0, rollingRestarts: 0, clientsOfStopped: 0 };
  for (let round = 0; round < ROUNDS; round++) {
    const { leader, others } = await fleet.roles(), killsLeader = store === "embedded" && round === 1;
    const victim = killsLeader ? leader : others[0];
    counts.clientsOfKilled += await fleet.stop(victim, "SIGKILL");
    counts.kills++;
    if (killsLeader) counts.killsOfLeader++;
    // The clients of the first victim have only seen an empty room, and miss its first messages.
    if (round === 0) await talk();
    await crowd.chat(3);
    await fleet.start(victim);
    // The victim comes last, because it has no clients yet.
    for (const node of [...fleet.nodes.filter((node) => node !== victim), victim]) {
      await crowd.chat(1);
      counts.clientsOfStopped += await fleet.stop(node, "SIGTERM");
      await fleet.start(node);
    }
    await crowd.chat(1);
    counts.rollingRestarts++;
  }
  return counts;
}

test.each(STORES)(
  "clients of all kinds get each acknowledged message once and in one order, with the store %s",
  async (store) => {
    const ports = { open: await freePort(), strict: await freePort() }, startedAt = performance.now();
    await using folder = emptyFolder();
    await using redis = store === "engine" ? await startRedis() : undefined;
    // A client that moves tries `publicUrl` first, and then its own URL. So each stays with its listener.
    const publicUrl = `ws://127.0.0.1:${ports.strict}`;
    await using fleet = await Fleet.open({ engine: redis?.url, folder: folder.path, publicUrl });
    writePage(folder);
    await using nginx = await startNginx(ports.open, directivesOf(ports, fleet.nodes, folder.path));
    await using browser = await openBrowser();
    using crowd = new Crowd();
    const backend = new Backend(ports.open), announcer = new Writer();

    try {
      await Promise.all(fleet.nodes.map((node) => fleet.start(node)));
      await crowd.arrive(ports, browser);
      expect(await historyAt(fleet, fleet.nodes[0])).toEqual([]);
      const counts = await disturb(fleet, crowd, store, () => {
        announcer.start("backend", (message) => backend.publish(message));
        return crowd.all("talk");
      });
      await Promise.all([crowd.all("hush"), announcer.stop()]);
      await backend.publish(messageOf("end"));
      announcer.acknowledged.push("end");
      await crowd.reach("the last message", ({ last }) => last === "end");

      const names = crowd.guests.map(({ name }) => name);
      for (const node of fleet.nodes) {
        const members = async () => (await fleet.ask(node, `/api/channels/${ROOM}`)).members;
        await checkMembers(async () => (await members()).map(({ userId }) => userId), names);
      }
      const presence = async () => Object.values((await backend.call("presence")).presence);
      await checkMembers(async () => (await presence()).map(({ user }) => user), names);

      const records = await crowd.all("record"), writers = [...records, { name: "backend", ...announcer }];
      const [history, ...copies] = await Promise.all(fleet.nodes.map((node) => historyAt(fleet, node)));
      for (const copy of copies) expectSame("the history at another node", copy, history);
      checkHistory(history, writers);
      expect([...backend.misplaced, ...announcer.doubtful]).toEqual([]);
      for (const { name, kind, got, alarms, subscriptions, transports } of records) {
        expectSame(`what ${name} has got`, got, history);
        expect({ name, alarms, hasReturned: subscriptions > ROUNDS })
          .toEqual({ name, alarms: [], hasReturned: true });
        if (kind === "json-fallback") expect(transports).toEqual(["http_stream"]);
      }

      const requests = (port, pattern) => countRequests(nginx.accessLog(), port, pattern);
      expect(requests(ports.strict, "GET \\S+ 101 .*")).toBe(0);
      expect(requests(ports.strict, "GET /ws 403 .*Chrome.*")).toBeGreaterThan(0);
      expect(requests(ports.strict, "POST /ws 200 .*Chrome.*")).toBeGreaterThan(0);
      expect(requests(ports.open, "POST /ws .*")).toBe(0);

      const sum = (list, count) => list.reduce((total, each) => total + count(each), 0);
      report(`clients with the store ${store}`, {
        seconds: Math.round((performance.now() - startedAt) / 1_000),
        clients: records.length,
        clientsInChromium: names.filter((name) => name.startsWith("chromium")).length,
        messages: history.length,
        acknowledged: sum(writers, ({ acknowledged }) => acknowledged.length),
        unacknowledged: sum(writers, ({ doubtful }) => doubtful.length),
        recoveries: sum(records, ({ subscriptions }) => subscriptions - 1),
        refusedUpgrades: requests(ports.strict, "GET \\S+ 403 .*"),
        failedBackendCalls: backend.failedCalls,
        ...counts,
      });
    } catch (cause) {
      void announcer.stop();
      throw new Error(`${cause.message}\n${fleet.logs}`, { cause });
    }
  },
  600_000,
);
