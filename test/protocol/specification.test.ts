/** A client that is written from src/protocol/sdk/README.md alone, and the page's numbers. */
import { expect, test } from "bun:test";
import { CAPABILITIES, KIND, TOPIC } from "../../src/protocol/sdk/frames.ts";
import { LOG_KIND, LOG_TOPIC } from "../../src/protocol/sdk/logs.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { textOf } from "../support/source.ts";
import { until } from "../support/until.ts";

const bytesOf = (text) => [...new TextEncoder().encode(text)],
  read = (bytes) => new TextDecoder().decode(bytes);
const str = (text) => [bytesOf(text).length, ...bytesOf(text)];

function readerOf(frame) {
  let at = 1;
  const varint = () => frame[at] < 128 ? frame[at++] : frame[at++] - 128 + 128 * varint();
  const str = (length = varint()) => read(frame.subarray(at, at += length));
  return { varint, str, u8: () => frame[at++], isDone: () => at === frame.length };
}

async function open(node) {
  const socket = new WebSocket(`${node.url}/ws`, ["flotilla.v1", "flotilla.token"]), frames = [];
  socket.binaryType = "arraybuffer";
  socket.onmessage = ({ data }) => frames.push(new Uint8Array(data));
  await new Promise((resolve) => socket.onopen = resolve);
  const send = (...bytes) => socket.send(Uint8Array.from(bytes));
  const next = async (kind) => {
    await until(`a frame of kind ${kind}`, () => frames.some(([first]) => first === kind));
    return frames.splice(frames.findIndex(([first]) => first === kind), 1)[0];
  };
  let number = 0;
  const request = async (topic, format, payload) => {
    send(
      32,
      0,
      0,
      0,
      ++number,
      0,
      0,
      0,
      0,
      ...crypto.getRandomValues(new Uint8Array(12)),
      topic,
      format,
      ...payload,
    );
    return read((await next(33)).subarray(6));
  };
  send(22, ...bytesOf("ann"));
  const hello = JSON.parse(read((await next(1)).subarray(1)));
  send(21, ...bytesOf("history"));
  return { hello, next, request, close: () => socket.close() };
}

test("a client signs in, subscribes, publishes and resumes on another node", async () => {
  const authenticate = ({ url }) => ({ userId: new URL(url).searchParams.get("token") });
  await using all = await LogNodes.start(2, { channels: { room: { history: { entries: 10 } } } }, {
    authenticate,
  });
  const first = await open(all.nodes[0]);
  expect([first.hello.userId, await first.request(2, 1, bytesOf(" room"))]).toEqual(["ann", "history"]);
  const { offset } = JSON.parse(await first.request(4, 0, [1, ...str("room"), ...bytesOf("one")]));
  first.close();
  await all.clusters[0].channel("room").publish("twö");
  const second = await open(all.nodes[1]);
  await second.request(2, 1, bytesOf(" room"));
  await second.next(49);
  await second.request(16, 0, [0, ...str("croom"), ...str(offset), 7, 0, 0]);
  const position = readerOf(await second.next(49)), entries = readerOf(await second.next(48));
  const [feed, from, to, tail] = [position.str(), position.str(), position.str(), position.str()];
  expect([feed, from, to, position.varint(), position.u8()]).toEqual(["croom", "", offset, 7, 0]);
  expect([entries.str(), entries.str(), entries.str(), entries.u8()]).toEqual(["croom", offset, tail, 1]);
  expect([Math.abs(entries.varint() - Date.now()) < 60_000, entries.str(), entries.isDone()]).toEqual([
    true,
    "twö",
    true,
  ]);
  second.close();
});

test("the page has every kind of frame, topic and capability", () => {
  const page = textOf("src/protocol/sdk/README.md").replace(/ +/g, " ");
  const rows = [
    ...Object.entries({ ...KIND, ...LOG_KIND }).map(([name, kind]) => `| ${kind} | \`${name}\` |`),
    ...Object.entries({ ...TOPIC, ...LOG_TOPIC }).map(([name, topic]) =>
      `| ${topic} | ${name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)} |`
    ),
    ...CAPABILITIES.map((name) => `\n| \`${name}\` |`),
  ];
  expect(rows.filter((row) => !page.includes(row))).toEqual([]);
});
