/** Compares what the clients have seen with what the nodes have. */
import { expect } from "bun:test";
import { isDeepStrictEqual } from "node:util";
import { until } from "../support/until.ts";
import { WAIT_MS } from "./fleet.ts";
import { ROOM } from "./kinds.ts";

/** Resolves with the ids of the messages in the room's history. */
export async function historyAt(fleet, node) {
  const ids = [];
  for (let before = "";;) {
    const { messages } = await fleet.ask(node, `/api/channels/${ROOM}/history?last=500${before}`);
    if (messages.length === 0) return ids;
    ids.unshift(...messages.map(({ text }) => JSON.parse(text).id));
    before = `&before=${messages[0].offset}`;
  }
}

/** Shows only the first difference, because the lists have thousands of ids. */
export function expectSame(what, actual, expected) {
  let at = 0;
  while (at < expected.length && actual[at] === expected[at]) at++;
  const around = (ids) => ({ what, at, ids: ids.slice(Math.max(0, at - 2), at + 3), length: ids.length });
  expect(around(actual)).toEqual(around(expected));
}

/** The history has each acknowledged message once and in its writer's order, and a doubtful one at most once. */
export function checkHistory(history, writers) {
  expectSame("the history without repetitions", [...new Set(history)], history);
  const tried = new Set(writers.flatMap(({ acknowledged, doubtful }) => [...acknowledged, ...doubtful]));
  expect(history.filter((id) => !tried.has(id))).toEqual([]);
  for (const { name, acknowledged } of writers) {
    const own = new Set(acknowledged);
    expectSame(`the messages of ${name}`, history.filter((id) => own.has(id)), acknowledged);
  }
}

/** Waits until `list()` has exactly the users `names`, each once. A killed node's members take a while to go. */
export async function checkMembers(list, names) {
  const expected = names.toSorted();
  let actual;
  const isExact = async () => isDeepStrictEqual(actual = (await list()).sort(), expected);
  await until("the members to be the clients", isExact, WAIT_MS).catch((cause) => {
    throw new Error(`${cause.message}\nmembers: ${actual}`, { cause });
  });
}
