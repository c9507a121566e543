/** Tests heartbeat timeouts on WebSockets that the application accepted itself. Runs in virtual time. */
import { expect, test } from "bun:test";
import { openStandard } from "../../src/server/sockets/standard_sockets.ts";
import { FakeSocket } from "../client/fake_node.ts";
import { SimClock } from "../support/sim_clock.ts";
import { simulatedSockets } from "./simulated_sockets.ts";

test.each([40, 400])(
  "a listener closes %d silent sockets after heartbeatTimeoutMs, except those that it cannot ping",
  async (length) => {
    const clock = new SimClock();
    const { sockets, settings } = simulatedSockets(clock, 1_000);
    const wanted = {
      open: () => ({ message() {}, close() {}, drain() {} }),
      messageBytesMax: 1_000,
      visit: undefined,
    };
    const withPing = Array.from({ length }, () => Object.assign(new FakeSocket("", []), { ping() {} }));
    const withoutPing = new FakeSocket("", []);
    const all = [...withPing, withoutPing];
    for (const socket of all) {
      socket.open();
      openStandard(socket, wanted, sockets, settings);
    }
    await clock.advance(1_200);
    expect(all.map(({ closedWith }) => closedWith !== undefined)).toEqual(
      all.map((each) => each !== withoutPing),
    );
  },
);
