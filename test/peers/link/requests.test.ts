import { getEventListeners } from "node:events";
import { describe, expect, test } from "bun:test";
import type { Session } from "../../../src/peers/link/contract.ts";
import { Requests } from "../../../src/peers/link/requests.ts";
import { codeOf } from "../../support/code_of.ts";
import { SimClock } from "../../support/sim_clock.ts";

function fakeSession(): Session {
  return { nodeId: "b", live: true } as Session;
}

describe("requests to peers", () => {
  test("an answer from a peer is matched to its request by session and request number", async () => {
    const requests = new Requests<string>(new SimClock(), 10);
    const [session, another] = [fakeSession(), fakeSession()];
    const numbers: number[] = [];
    const send = (number: number): void => void numbers.push(number);
    const answers = [1, 2, 3].map(() => requests.ask(session, "ask", send, 100));
    const [first = 0, second = 0] = numbers;
    requests.answered(another, first, "from another session");
    requests.answered(session, second, "second");
    requests.answered(session, second, "again");
    expect(await answers[1]).toBe("second");
    requests.answered(session, 0, "all", 2 ** 32);
    expect(await Promise.all(answers)).toEqual(["all", "second", "all"]);
    expect(requests.size).toBe(0);
  });

  test("requests that share a signal add only one listener to it, because each addition searches them all", async () => {
    const requests = new Requests<string>(new SimClock(), 10);
    const controller = new AbortController();
    const { signal } = controller;
    const codes = [1, 2, 3].map(() => codeOf(requests.ask(fakeSession(), "ask", () => {}, 100, signal)));
    expect(getEventListeners(signal, "abort")).toHaveLength(1);
    controller.abort();
    expect(await Promise.all(codes)).toEqual(["aborted", "aborted", "aborted"]);
  });

  test("a request to a peer rejects at its deadline, when its signal is aborted, when the session ends and when the node stops", async () => {
    const clock = new SimClock();
    const requests = new Requests<string>(clock, 10);
    const [session, ending] = [fakeSession(), fakeSession()];
    const abort = new AbortController();
    const send = (): void => {};
    const late = codeOf(requests.ask(session, "ask", send, 100));
    const aborted = codeOf(requests.ask(session, "ask", send, 1_000, abort.signal));
    const cut = codeOf(requests.ask(ending, "ask", send, 1_000));
    const stopped = codeOf(requests.ask(session, "ask", send, 1_000));
    await clock.advance(104);
    abort.abort();
    requests.end(ending);
    expect(requests.size).toBe(1);
    requests.stop();
    expect(await Promise.all([late, aborted, cut, stopped])).toEqual([
      "timeout",
      "aborted",
      "node-lost",
      "not-running",
    ]);
    expect(await codeOf(requests.ask(session, "ask", send, 1_000))).toBe("not-running");
    expect(clock.timers).toBe(0);
  });

  test("a request to a peer rejects without being sent if its signal is aborted, the session has ended or too many requests are pending", async () => {
    const requests = new Requests<string>(new SimClock(), 2);
    const session = fakeSession();
    let sent = 0;
    const send = (): void => void sent++;
    const ended = { ...fakeSession(), live: false };
    expect(await codeOf(requests.ask(session, "ask", send, 100, AbortSignal.abort()))).toBe("aborted");
    expect(await codeOf(requests.ask(ended, "ask", send, 100))).toBe("node-lost");
    expect(sent).toBe(0);
    for (let count = 0; count < 2; count++) void requests.ask(session, "ask", send, 100);
    expect(await codeOf(requests.ask(session, "ask", send, 100))).toBe("backpressure");
    expect(sent).toBe(2);
    void requests.ask(fakeSession(), "ask", send, 100);
    expect(sent).toBe(3);
  });
});
