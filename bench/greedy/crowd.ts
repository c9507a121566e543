/**
 * The members and watchers of the room, in a process that `trial.ts` starts on Bun as `crowd.ts ORDER`. ORDER is a
 * `CrowdOrder` as JSON.
 */
import process from "node:process";
import { encodeSubscribe, KIND, TOPIC } from "../../src/protocol/sdk/frames.ts";
import { connectRawClients } from "../support/raw_clients.ts";
import { serveCommands } from "../support/worker.ts";
import { type CrowdOrder, ROOM } from "./contract.ts";
import { ScriptedClient } from "./scripted_client.ts";

const { url, plan } = JSON.parse(process.argv[2] ?? "{}") as CrowdOrder;
const ids = Array.from({ length: plan.members }, (_, number) => `member-${number}`);
const members = await connectRawClients(`${url}?member`, ids);

let events = 0;
const watchers = await Promise.all(Array.from({ length: plan.watchers }, async (_, number) => {
  const watcher = new ScriptedClient((kind) => void (kind === KIND.presence && events++));
  await watcher.connect(url, `watcher-${number}`);
  const answer = await watcher.request(TOPIC.subscribe, encodeSubscribe(ROOM, true));
  if (answer !== "answered") throw new Error(`a watcher could not subscribe: it was ${answer}`);
  return watcher;
}));

const commands = {
  eventsPerWatcher: () => events / watchers.length,
  closed: () => members.closed + watchers.filter(({ isOpen }) => !isOpen).length,
};
await serveCommands({}, commands, async () => members.close());
