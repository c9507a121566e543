import { expect, test } from "bun:test";
import { execFileSync } from "node:child_process";
import { METRICS } from "../../../src/node/observe/metrics.ts";
import { startPrometheus } from "../../support/prometheus.ts";
import { ROOT } from "../../support/runtimes.ts";
import { textOf } from "../../support/source.ts";
import { until } from "../../support/until.ts";
import { startThree } from "./three_nodes.ts";

const RULES = "examples/monitoring/alerts.yml";
const panels = JSON.parse(textOf("examples/monitoring/grafana.json")).panels;

test("the alert rules are valid, and they and the dashboard use only metrics that exist", () => {
  expect(execFileSync("promtool", ["check", "rules", `${ROOT}/${RULES}`], { encoding: "utf8" })).toContain(
    "SUCCESS",
  );
  const used = (textOf(RULES) + JSON.stringify(panels)).match(/\b(flotilla|process)_\w+/g).map((name) =>
    name.replace(/_bucket$/, "")
  );
  expect(used.filter((name) => !METRICS.some((metric) => metric.name === name))).toEqual([]);
});

test(
  "Prometheus scrapes three nodes, its counters equal what a run has done, and a killed node raises an alert",
  async () => {
    await using three = await startThree();
    await using prometheus = await startPrometheus({
      global: { scrape_interval: "1s", evaluation_interval: "1s" },
      rule_files: [`${ROOT}/${RULES}`],
      scrape_configs: [{
        job_name: "flotilla",
        authorization: { credentials: "reader" },
        static_configs: [{ targets: three.urls.map((url) => new URL(url).host) }],
      }],
    });
    const clients = await Promise.all([0, 1, 2, 0, 1, 2].map((at) => three.client(at, "ann")));
    for (const client of clients) await client.channel("news").subscribe();
    for (let count = 0; count < 30; count++) {
      await three.ask(
        count % 3,
        `/api/messages/${count < 20 ? clients[count % 5].connectionId : "nobody"}`,
        "POST",
        "hi",
      );
      await three.ask(count % 3, "/api/channels/news", "POST", "hi");
      await clients[count % 6].channel("room:1").publish("hi");
    }
    clients[5].close();
    await three.ask(0, `/api/connections/${clients[4].connectionId}?code=4001`, "DELETE");
    await (await fetch(`${three.urls[1]}/api/stats`)).text();
    const expected = {
      'flotilla_messages_total{outcome="delivered"}': 20,
      'flotilla_messages_total{outcome="not-found"}': 10,
      flotilla_publications_total: 60,
      flotilla_connections: 4,
      flotilla_subscriptions: 4,
      flotilla_opened_total: 6,
      'flotilla_closed_total{code="1000"}': 1,
      'flotilla_closed_total{code="4001"}': 1,
      'flotilla_refusals_total{reason="unauthorized"}': 1,
      'flotilla_delivery_seconds_count{kind="message"}': 20,
      flotilla_log_writes_total: 30,
      flotilla_raft_is_leader: 1,
      up: 3,
    };
    const sums = async () =>
      Object.fromEntries(
        await Promise.all(
          Object.keys(expected).map(async (name) => [name, (await prometheus.query(`sum(${name})`))[0]]),
        ),
      );
    await until("the scrapes", async () => JSON.stringify(await sums()) === JSON.stringify(expected))
      .catch(() => {});
    expect(await sums()).toEqual(expected);
    for (const at of [0, 1, 2]) {
      execFileSync("promtool", ["check", "metrics"], { input: await three.ask(at, "/metrics") });
    }
    for (const { expr } of panels.flatMap(({ targets }) => targets)) {
      await prometheus.query(expr.replaceAll("$__rate_interval", "1m").replaceAll("$job", "flotilla"));
    }
    expect(await prometheus.query("ALERTS")).toEqual([]);
    await three.children[2].kill();
    await until(
      "the alert",
      async () => (await prometheus.query('ALERTS{alertname="FlotillaPeerDown"}')).length === 2,
    );
  },
  180_000,
);
