/**
 * An SDK client keeps the error of a `members()` call, and then gets 100 `join` events. Prints how many of the
 * events stay in memory. Needs `gc()`.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/client/connect.ts";
import { encodeHello, encodePresence } from "../../src/protocol/sdk/frames.ts";
import { encodeReply } from "../../src/protocol/relayed.ts";
import { FakeSocket } from "../client/fake_node.ts";
import { SimClock } from "../support/sim_clock.ts";

declare function gc(): void;

const clock = new SimClock();
const opened = Promise.withResolvers<FakeSocket>();
const connecting = connect("ws://a/ws", {
  clock,
  WebSocket: class extends FakeSocket {
    constructor(url: string) {
      super(url, []);
      opened.resolve(this);
    }
  },
});
const socket = await opened.promise;
await clock.advance(1);
socket.open();
socket.say(encodeHello("ann", "a", 1_000));
const room = (await connecting).channel("room");
const members: WeakRef<object>[] = [];
room.on("join", (member) => void members.push(new WeakRef(member)));
const subscribed = room.subscribe();
socket.say(encodeReply(1, ""));
await subscribed;
/** Exported so that `gc()` cannot free the error. */
export const error: Promise<unknown> = room.members({ timeoutMs: 10 }).catch((thrown) => thrown);
await clock.advance(100);
for (let index = 0; index < 100; index++) {
  const member = { connectionId: `${index}`, userId: null, info: null, nodeId: "a", joinedAt: 0 };
  socket.say(encodePresence("room", "join", JSON.stringify(member)));
}
// A WeakRef keeps its target alive until the current turn of the event loop ends.
await sleep(0);
gc();
console.log(`${members.filter((member) => member.deref() !== undefined).length} of ${members.length} events`);
