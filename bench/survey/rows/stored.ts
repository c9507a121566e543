/** Reads of histories and latest values, logs, the shared state, and erasing. */
import type { FlotillaClient } from "../../../src/client/mod.ts";
import { Arrivals } from "../arrivals.ts";
import { textOf } from "../contract.ts";
import { raw } from "../floors.ts";
import { byServer, expectSame, filled, LANES, type Prepare, type Row, row, type SetUp } from "../row.ts";
import { fresh } from "../site.ts";
import type { Sizes } from "../sizes.ts";

type Read = (client: FlotillaClient, name: string, count: number) => Promise<readonly unknown[]>;

const HISTORY = "/api/channels/NAME/history?last=";

const history: Read = (client, name, last) => client.channel(name).history({ last });
const log: Read = (client, name) => Array.fromAsync(client.log(name).read({ live: false }));

function bySdk(read: Read, count: number, prepare: Prepare): SetUp {
  return async (site) => {
    const name = await prepare(site);
    const client = await site.client(site.url(1));
    return async () => expectSame((await read(client, name, count)).length, count);
  };
}

/** `path` has NAME in place of the name. The answer must have `count` messages. */
function byHttp(path: string, count: number, prepare: Prepare): SetUp {
  return async (site) => {
    const named = path.replace("NAME", await prepare(site));
    return async () => expectSame((await site.http("GET", named)).split("x!").length - 1, count);
  };
}

/** Subscribes, gets the `last` messages or the latest value, and unsubscribes. */
function subscribe(prepare: Prepare, last?: number): SetUp {
  return async (site) => {
    const channel = (await site.client(site.url(1))).channel(await prepare(site));
    const messages = new Arrivals();
    channel.on("message", () => messages.add());
    return () =>
      messages.after(channel.subscribe(last ? { last } : {}), last).then(() => channel.unsubscribe());
  };
}

function appendByHttp(bytes: number): SetUp {
  return async (site) => {
    const path = `/logs/${fresh("log")}`;
    await site.http("PUT", path);
    return async () => void await site.http("POST", path, textOf(bytes));
  };
}

export function storedRows({ small, large, few, many, beside }: Sizes): Row[] {
  const unused: Prepare = async () => fresh("new");
  const long = (prefix: string, call: "publish" | "append"): Prepare => (site) =>
    filled(prefix, call, small, many * site.order.scale)(site);
  const erase: SetUp = async (site) => () => site.call("erase", [fresh("erased")], 3);
  const reads = ([["small", few, LANES], ["large", many, 2]] as const).flatMap(([size, count, lanes]) => {
    const messages = filled("long:", "publish", small, count);
    const entries = filled("log", "append", small, count);
    const socket = raw("socket", "XRANGE", small, count);
    const http = raw("HTTP", "XRANGE", small, count);
    const server = raw("server", "XRANGE", small, count, lanes);
    return [
      row(`history-sdk-${size}`, bySdk(history, count, messages), socket, lanes),
      row(`history-server-${size}`, byServer("history", count, messages, lanes), server),
      row(`history-http-${size}`, byHttp(HISTORY + count, count, messages), http, lanes),
      row(`subscribe-last-${size}`, subscribe(messages, count), socket, lanes),
      row(`log-read-sdk-${size}`, bySdk(log, count, entries), socket, lanes),
      row(`log-read-server-${size}`, byServer("read", count, entries, lanes), server),
      row(`log-read-http-${size}`, byHttp("/logs/NAME", count, entries), http, lanes),
    ];
  });
  const latest = filled("latest:", "publish", small);
  const tail = raw("HTTP", "XRANGE", small, few);
  const appendOne = raw("server", "XADD", small, 0, 1);
  return [
    // It reads the data of all rows before it, so it is the first.
    row("erase-user", erase, raw("server", "XRANGE", small, 5 * beside, 1)),
    ...reads,
    row("history-long-tail", byHttp(HISTORY + few, few, long("long:", "publish")), tail),
    row("history-long-publish", byServer("publish", small, long("long:", "publish"), 1), appendOne),
    row("log-long-append", byServer("append", small, long("log", "append"), 1), appendOne),
    row("log-append-server", byServer("append", small, unused), raw("server", "XADD", small)),
    row("log-append-http", appendByHttp(small), raw("HTTP", "XADD", small), LANES),
    row("latest-subscribe", subscribe(latest), raw("socket", "SUBSCRIBE", 0), LANES),
    row("state-set-small", byServer("set", small, unused), raw("server", "SET", small)),
    row("state-set-large", byServer("set", large, unused, 4), raw("server", "SET", large, 0, 4)),
    row("state-get", byServer("get", small, filled("key", "set", small)), raw("server", "GET", small, 1)),
    row("state-lease", byServer("lease", 0, unused), raw("server", "SET", small)),
  ];
}
