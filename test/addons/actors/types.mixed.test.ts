/** What the compiler accepts of actors, their callers and their pages. */
import { expect, test } from "bun:test";
import { mkdirSync, writeFileSync } from "node:fs";
import { runChild } from "../../support/child.ts";
import { programOf, ROOT } from "../../support/runtimes.ts";

const PROGRAM = `
import { createCluster } from "flotilla";
import { Actor, type ActorCalls, type ActorConnection, type ActorHandle, type Actors, actors } from "flotilla/actors";
import { defineEvents } from "flotilla/events";
import { useActor } from "flotilla/react";
import { actorStore } from "flotilla/stores";
import { testActors } from "flotilla/testing";
import { useActor as useVueActor } from "flotilla/vue";
import { z } from "zod";

const table = defineEvents({
  calls: { vote: { input: z.number() }, count: { output: z.number() } },
  serverCalls: { reserve: { input: z.string(), output: z.boolean() } },
  serverEvents: { bell: z.null() },
});
class Table extends Actor<typeof table> {
  static events = table;
  calls: ActorCalls<typeof table> = {
    vote: (card, connection) => connection.send(card.toFixed()),
    count: () => "many", // wrong
  };
  serverCalls = { reserve: (userId: string) => userId === "ann" };
  view({ id }: ActorConnection) {
    this.emit("bell", null);
    this.emit("bel", null); // wrong
    this.emit("bell", 1); // wrong
    return { id, since: new Date() };
  }
}
class Lacking extends Actor<typeof table> {}
class Plain extends Actor {
  view = 3;
  override onAlarm() {}
}
const cluster = createCluster({});
const all = actors(cluster, { table: Table, made: () => new Table(), plain: Plain });
actors(cluster, { lacking: Lacking }); // wrong

export const isReserved: boolean = await all.get("made", "1").call("reserve", "ann");
all.get("tabel", "1"); // wrong
all.get("table", "1").call("vote", 1); // wrong
all.get("table", "1").call("reserve", 1); // wrong
all.get("plain", "1").call("reserve", "ann"); // wrong
export const untyped: Actors = all;
export const handle: ActorHandle = all.get(String("plain"), "1");
actors(cluster, {}).get("elsewhere", "1").request("");
untyped.get<Table>("table", "1").call("reserve", "ann");

const { view, call } = useActor<Table>("table", "1", { onEvent: ({ event }) => event satisfies "bell" });
export const since: string | undefined = view?.since;
export const count: number = await call("count");
view?.hand; // wrong
call("vote", "eight"); // wrong
call("reserve", "ann"); // wrong

const ann = await (await testActors({ table: Table })).connect("table", "1");
ann.call("vote", ann.view.id); // wrong

class Lobby extends Actor {
  override readonly kind = "lobby";
  override onAlarm() {
    this.actors.get<Lobby>("lobby", "main");
    this.actors.get<Lobby>("loby", "main"); // wrong
    this.actors.get<Table>("any", "1");
  }
}
actors(cluster, { lobby: Lobby }).get("lobby", "main");
actors(cluster, { lobby: () => new Lobby() });
actors(cluster, { hall: Lobby }); // wrong
actors(cluster, { hall: () => new Lobby() }); // wrong
actors(cluster, {} as Record<string, typeof Lobby>);
testActors({ lobby: Lobby, table: Table });
testActors({ hall: Lobby }); // wrong
useActor<Lobby>("lobby", "main");
useActor<Lobby>("table", "main"); // wrong
useVueActor<Lobby>("lobby", "main");
useVueActor<Lobby>("table", "main"); // wrong
actorStore<Lobby>({}, "lobby", "main");
actorStore<Lobby>({}, "table", "main"); // wrong
useActor<Table>(String("any"), "1");
useActor("any", "1");
export const useOwn = <Instance extends Actor>(kind: string) => useActor<Instance>(kind, "1");
`;

test("wrong kinds, calls, inputs, events and views do not compile", async () => {
  const folder = `${ROOT}/.cache/actor_types`;
  const compilerOptions = { isolatedDeclarations: false, declaration: false };
  mkdirSync(folder, { recursive: true });
  writeFileSync(`${folder}/program.ts`, PROGRAM);
  writeFileSync(
    `${folder}/tsconfig.json`,
    JSON.stringify({ extends: "../../tsconfig.json", compilerOptions, include: [], files: ["program.ts"] }),
  );
  const { output } = await runChild(programOf("tsc"), ["--pretty", "false"], {
    cwd: folder,
    timeoutMs: 180_000,
  });
  const lines = PROGRAM.split("\n");
  const refused = new Set(
    Array.from(output.matchAll(/^program\.ts\((\d+)/gm), ([, line]) => lines[line - 1]),
  );
  expect([...refused]).toEqual(lines.filter((line) => line.endsWith("// wrong")));
}, 240_000);
