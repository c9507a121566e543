/** Tests name resolution with a local DNS server and with test versions of `hosts` and `resolv.conf`. */
import { createSocket } from "node:dgram";
import dns from "node:dns";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { systemClock } from "../../src/lib/clock.ts";
import { dial } from "../../src/lib/net/dial.ts";
import { addressesOf } from "../../src/lib/net/dns.ts";
import { askDns } from "../../src/lib/net/dns_node.ts";
import { reasonOf } from "../../src/lib/errors.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { RedisRecords } from "../../src/raft/witness/redis_records.ts";
import { until } from "../support/until.ts";

const NO_SUCH_NAME = 3;
/** The answer section of a DNS response: an A record for 127.0.0.1 with a TTL of one second. */
const ANSWER = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, 127, 0, 0, 1];

const formerServers = dns.getServers();
const server = createSocket("udp4");
const { signal } = new AbortController();
/** The names that the server was asked to look up. */
const asked: string[] = [];
let folder = "";

/**
 * Returns the response to a DNS query. The server knows `app.default.svc.cluster.local`, does not respond to
 * names that begin with "silent", and reports that all other names do not exist.
 */
function answer(question: Uint8Array): Uint8Array | undefined {
  const labels: string[] = [];
  let at = 12;
  for (let length = question[at] ?? 0; length > 0; length = question[at] ?? 0) {
    labels.push(new TextDecoder().decode(question.subarray(at + 1, at + 1 + length)));
    at += 1 + length;
  }
  const name = labels.join(".");
  if (!asked.includes(name)) asked.push(name);
  if (name.startsWith("silent")) return undefined;
  const known = name === "app.default.svc.cluster.local";
  const reply = Uint8Array.from([...question.subarray(0, at + 5), ...known ? ANSWER : []]);
  reply.set([0x81, known ? 0x80 : 0x80 | NO_SUCH_NAME, 0, 1, 0, known ? 1 : 0, 0, 0, 0, 0], 2);
  return reply;
}

beforeAll(async () => {
  server.on("message", (question, { address, port }) => {
    const reply = answer(question);
    if (reply !== undefined) server.send(reply, port, address);
  });
  await new Promise<void>((resolve) => server.bind(0, "127.0.0.1", resolve));
  dns.setServers([`127.0.0.1:${server.address().port}`]);
  folder = await mkdtemp(join(tmpdir(), "flotilla-dns-"));
  await writeFile(
    join(folder, "hosts"),
    "127.0.0.1 localhost\n10.0.0.1 silent-host Silent.Alias # silent-comment\n",
  );
});
beforeEach(async () => {
  asked.length = 0;
  await writeFile(
    join(folder, "resolv.conf"),
    "search default.svc.cluster.local cluster.local\noptions ndots:5\n",
  );
});
afterAll(async () => {
  dns.setServers(formerServers);
  server.close();
  await rm(folder, { recursive: true });
});

describe("askDns", () => {
  test("askDns() fails if the DNS server does not answer, and the error says so", async () => {
    const failure = await askDns("silent.example.com.", signal, folder).catch(reasonOf);
    expect(failure).toBe('cannot look up "silent.example.com.": the DNS does not answer');
  });

  test("askDns() sends no queries for IP addresses, names in the hosts file or local network names", async () => {
    const local = ["127.0.0.1", "[::1]", "localhost", "silent.localhost", "silent.local"];
    for (const host of [...local, "silent-host", "silent.alias"]) await askDns(host, signal, folder);
    expect(asked).toEqual([]);
  });

  test("askDns() appends the search domains to a short name before it asks for the name alone", async () => {
    await askDns("app", signal, folder);
    expect(asked).toEqual(["app.default.svc.cluster.local"]);
  });

  test("askDns() queries the same names as the system resolver, in the same order", async () => {
    await askDns("gone.example.com", signal, folder);
    const searched = ["gone.example.com.default.svc.cluster.local", "gone.example.com.cluster.local"];
    expect(asked).toEqual([...searched, "gone.example.com"]);
    asked.length = 0;
    await writeFile(join(folder, "resolv.conf"), "search cluster.local\n");
    await askDns("gone.example.com", signal, folder);
    expect(asked).toEqual(["gone.example.com", "gone.example.com.cluster.local"]);
  });

  test("askDns() stops as soon as its signal is aborted", async () => {
    const caller = new AbortController();
    const failure = askDns("silent.example.com.", caller.signal, folder).catch(reasonOf);
    await until("the question", () => asked.length > 0);
    caller.abort(new Error("no longer needed"));
    expect(await failure).toBe("no longer needed");
  });

  test("askDns() works on a system without the files hosts and resolv.conf", async () => {
    await askDns("gone.example.com", signal, join(folder, "nowhere"));
    expect(asked).toEqual(["gone.example.com"]);
  });
});

test("addressesOf returns addresses in the form that URLs need", async () => {
  expect(await addressesOf("localhost", signal)).toContain("127.0.0.1");
  expect(await addressesOf("[::1]", signal)).toEqual(["[::1]"]);
});

// See scripts/differences.mjs.
if (!("Deno" in globalThis)) {
  test("dial() does not fall back to the system's lookup if the DNS server does not answer", async () => {
    const reason = await new Promise<string>((failed) => {
      const opened = () => ({ message() {}, close() {} });
      dial("ws://silent.example.com.:8080", { opened, failed }, { clock: systemClock, timeoutMs: 4_500 });
    });
    expect(reason).toContain("the DNS does not answer");
  });

  test("a node queries the DNS server for the witness's Redis host before it calls the system resolver", async () => {
    const url = "redis://silent.example.com.";
    const records = new RedisRecords({ url, clusterName: "x", clock: systemClock, logger: silentLogger });
    await until("the question", () => asked.includes("silent.example.com")).finally(() => records.close());
  });
}
