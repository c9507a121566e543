/** A little of everything that a cluster stores. Fixtures have this content, so never change it. */
import { deepStrictEqual } from "node:assert";

export const SAMPLE_OPTIONS = {
  channels: { "room:*": { history: { entries: 100 } } },
  users: { history: { entries: 5 } },
};
const producer = { id: "p", epoch: 2, sequence: 0 };

export async function fillSample(cluster) {
  await cluster.state.set("text", "grüß dich 🌊");
  await cluster.state.set("empty", "");
  await cluster.log("open").append("grüß dich 🌊");
  await cluster.log("open").append(Uint8Array.of(0, 255), { producer });
  await cluster.log("closed").create({ contentType: "application/json", retain: { entries: 2 } });
  for (const text of "012") await cluster.log("closed").append(text);
  await cluster.log("closed").close();
  for (const name of ["failed", "empty"]) await cluster.log(name).create();
  await cluster.log("failed").close({ failure: "it broke" });
  const room = cluster.channel("room:1"),
    [, { offset }] = await Promise.all(["first", "deleted", "last"].map((text) => room.publish(text)));
  await room.deleteMessage(offset);
  await cluster.channel("room:cleared").publish("deleted");
  await cluster.channel("room:cleared").clearHistory();
  await cluster.user("ann").publish("for ann");
}

export async function expectSample(cluster) {
  const dataOf = async (entries) => (await entries).map(({ data }) => data);
  await cluster.log("open").append(Uint8Array.of(0, 255), { producer });
  const { state, contentType, retain } = await cluster.log("closed").info();
  deepStrictEqual({
    keys: await cluster.state.keys(),
    text: new TextDecoder().decode((await cluster.state.get("text")).value),
    open: await dataOf(cluster.log("open").last(9)),
    closed: [await dataOf(cluster.log("closed").last(9)), state, contentType, retain.entries],
    ends: [(await cluster.log("failed").info()).failure, (await cluster.log("empty").info()).state],
    room: [await dataOf(cluster.channel("room:1").history()), (await cluster.histories())[0].entries],
    cleared: await cluster.channel("room:cleared").history(),
    inbox: await dataOf(cluster.user("ann").history()),
  }, {
    keys: ["empty", "text"],
    text: "grüß dich 🌊",
    open: ["grüß dich 🌊", Uint8Array.of(0, 255)],
    closed: [["1", "2"], "closed", "application/json", 2],
    ends: ["it broke", "open"],
    room: [["first", "last"], 2],
    cleared: [],
    inbox: ["for ann"],
  });
}
