/** Unit tests, without a port: `npx bun test examples/game`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { testActors } from "flotilla/testing";
import { Coach, type Model } from "./coach.ts";
import { Game } from "./game.ts";
import { CHECK_MS, Lobby } from "./lobby.ts";
import { PAUSE_MS, TURN_MS } from "./rules.ts";

async function tableFor(...names: string[]) {
  const site = await testActors({ game: Game, lobby: Lobby });
  const join = (name: string) => site.connect("game", "harbour", { userId: crypto.randomUUID(), info: name });
  const players = [];
  for (const name of names) players.push(await join(name));
  return Object.assign(site, { join, ann: players[0]!, bob: players[1]!, last: players.at(-1)! });
}

test("players move in turn, and a new round follows a win", async () => {
  await using site = await tableFor("Ann", "Bob");
  await assert.rejects(site.bob.call("drop", 0), /not your turn/);
  await assert.rejects(site.ann.call("drop", 99), { code: "malformed" });
  for (const column of [0, 1, 2]) {
    await site.ann.call("drop", column);
    await site.bob.call("drop", column);
  }
  await site.ann.call("drop", 3);
  assert.equal(site.bob.view.board.flat().length, 7);
  await site.advance(PAUSE_MS);
  assert.deepEqual([site.bob.view.board.flat(), site.bob.view.turn], [[], 1]);
});

test("a lone player waits for an opponent, and then has a whole turn", async () => {
  await using site = await tableFor("Ann");
  await assert.rejects(site.ann.call("drop", 0), /Wait for an opponent/);
  await site.advance(3 * TURN_MS - 1_000);
  await site.join("Bob");
  await site.advance(TURN_MS - 1_000);
  await site.ann.call("drop", 0);
  assert.deepEqual(site.ann.view.board[0], [0]);
});

test("a player whose opponents have all left waits at an empty board", async () => {
  await using site = await tableFor("Ann", "Bob");
  await site.ann.call("drop", 0);
  await site.bob.close();
  await site.advance(TURN_MS);
  assert.deepEqual([site.ann.view.players, site.ann.view.board.flat()], [["Ann", null, null, null], []]);
});

test("an erased table leaves the lobby", async () => {
  await using site = await tableFor("Ann", "Bob");
  const lobby = await site.connect("lobby", "main");
  await site.advance(CHECK_MS);
  assert.deepEqual(lobby.view, [{ table: "harbour", players: 2 }]);
  await site.get("game", "harbour").erase();
  await site.advance(CHECK_MS);
  assert.deepEqual(lobby.view, []);
});

test("a second Bob gets a seat of his own, and a fifth visitor watches", async () => {
  await using site = await tableFor("Bob", "Bob", "Cy", "Di", "Ed");
  assert.deepEqual([site.ann.view.ownSeat, site.bob.view.ownSeat, site.last.view.ownSeat], [0, 1, null]);
});

test("a move still counts if the host has crashed in the last second of the turn", async () => {
  await using site = await tableFor("Ann", "Bob");
  await site.advance(TURN_MS - 500);
  await site.crash();
  await site.advance(1_000);
  await site.ann.call("drop", 4);
  assert.deepEqual(site.bob.view.board[4], [0]);
});

test("a newcomer does not inherit the discs of a player who has left, and the lobby counts them", async () => {
  await using site = await tableFor("Ann", "Bob", "Cy");
  const lobby = await site.connect("lobby", "main");
  await site.ann.call("drop", 0);
  await site.ann.close();
  await site.advance(3 * TURN_MS);
  assert.deepEqual(lobby.view, [{ table: "harbour", players: 2 }]);
  const di = await site.join("Di");
  await site.advance(0);
  assert.deepEqual(di.view.players, [null, "Bob", "Cy", "Di"]);
  assert.deepEqual(lobby.view, [{ table: "harbour", players: 3 }]);
});

/** Says two words, and then waits for its signal. A second call ends the answer. */
const halting: Model = async function* (_question, said, signal) {
  yield* said.length === 0 ? ["one ", "two "] : ["three"];
  if (said.length === 0) await sleep(60_000, undefined, { signal });
};

async function asked() {
  const site = await testActors({ coach: () => new Coach(halting) });
  const ann = await site.connect("coach", "ann");
  await ann.call("ask", "How do I win?");
  await site.advance(0);
  const answer = async () => (await site.cluster.log(ann.view.log!).last(9)).map(({ data }) => data).join("");
  return Object.assign(site, { ann, answer });
}

test("the coach goes on with its answer after a deploy", async () => {
  await using site = await asked();
  assert.deepEqual([await site.answer(), site.ann.view.isAnswering], ["one two ", true]);
  await site.restart();
  await site.advance(0);
  assert.deepEqual([await site.answer(), site.ann.view.isAnswering], ["one two three", false]);
});

test("an answer that is cancelled does not go on", async () => {
  await using site = await asked();
  await site.ann.call("cancel");
  await site.restart();
  await site.advance(60_000);
  assert.deepEqual([await site.answer(), site.ann.view.isAnswering], ["one two ", false]);
});
