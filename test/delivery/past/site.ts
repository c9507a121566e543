/** Nodes at which only users whose name begins with `member` have the right `history`, and clients that forge requests. */
import { decodeFeedFrame, encodeLogRequest, LOG_TOPIC } from "../../../src/protocol/sdk/logs.ts";
import {
  encodeCapabilities,
  encodeRequest,
  encodeSubscribe,
  SENDER_BYTES,
  TOPIC,
} from "../../../src/protocol/sdk/frames.ts";
import { PageSource } from "../../server/http_clients/page_source.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

export const SECRET = "the secret of the tests of the past";
export const CHANNELS = { "room:*": { history: { entries: 1_000 } }, gauge: { latest: true } };

export function startSite(count, options = {}, serveOptions = {}) {
  return LogNodes.start(count, { channels: CHANNELS, secret: SECRET, electionTimeoutMs: 150, ...options }, {
    httpClients: true,
    authorize: ({ identity, action }) =>
      action !== "history" || identity.userId?.startsWith("member") === true,
    ...serveOptions,
  });
}

/** Publishes, and waits until the messages are in the past on each node. Resolves with their offsets. */
export async function say(site, channel, ...texts) {
  const clusters = site.clusters.filter(({ running }) => running);
  const offsets = [];
  for (const text of texts) offsets.push((await clusters[0].channel(channel).publish(text)).offset);
  await Promise.all(clusters.map((cluster) => cluster.channel(channel).history({ last: 1 })));
  // A search for the end by time cannot tell the moments within a millisecond apart.
  const saidAt = Date.now();
  await until("the clock has moved on", () => Date.now() > saidAt + 2);
  return offsets;
}

export async function pageOf(node, user, channel, id = "") {
  const page = new PageSource(
    `${node.listener.url}/events?user=${user}&channel=${channel}&lastEventId=${id}`,
  );
  await until("the page has subscribed", () => page.dataOf("subscribed").length > 0);
  return page;
}

/** Subscribes a client of the SDK's protocol that notes all that the node sends, and resumes wherever a test says. */
export async function forger(node, user, channel, capabilities = ["history", "start"]) {
  const socket = new WebSocket(`${node.url}/ws?user=${user}`, "flotilla.v1");
  const positions = [];
  const data = [];
  let end = "";
  let requests = 0;
  socket.binaryType = "arraybuffer";
  socket.onmessage = (event) => {
    const frame = decodeFeedFrame(new Uint8Array(event.data));
    if (frame?.kind === "position") positions.push(frame);
    if (frame?.kind === "entries") data.push(...frame.entries.map((entry) => entry.data));
    end = frame?.to ?? end;
  };
  await new Promise((resolve) => socket.onopen = resolve);
  const ask = (topic, payload) =>
    socket.send(
      encodeRequest({
        number: ++requests,
        ageMs: 0,
        sender: new Uint8Array(SENDER_BYTES),
        topic,
        data: payload,
      }),
    );
  socket.send(encodeCapabilities(capabilities));
  ask(TOPIC.subscribe, encodeSubscribe(channel, false));
  await until("the first position", () => positions.length > 0);
  return {
    data,
    first: positions[0],
    /** Resolves with the position that the node answers, once the messages behind it have come. */
    async resume({ after = "", last = 0, start = "" }) {
      const token = requests + 1;
      ask(
        LOG_TOPIC.resume,
        encodeLogRequest({ name: `c${channel}`, offset: after, count: last, number: token, data: start }),
      );
      const answer = () => positions.find((each) => each.token === token);
      await until("the client has caught up", () => answer() !== undefined && end >= answer().tail);
      return answer();
    },
    [Symbol.dispose]: () => socket.close(),
  };
}
