/** One game. It keeps nothing in fields, so any node can go on from its storage and its alarm. */
import process from "node:process";
import { Actor, type ActorConnection } from "flotilla/actors";
import { isOver, newTable, nextSeat, PAUSE_MS, ROWS, type Table, TURN_MS, type View } from "./rules.ts";

/** Only lets the page show which node runs the game. */
const host = `node-${process.env["PORT"]}`;

export class Game extends Actor {
  // A new host calls this again for each player, who so gets whatever a crash has cost.
  override onConnect({ userId }: ActorConnection): void {
    const table = this.#load(), free = table.seats.indexOf(null);
    if (free >= 0 && !table.seats.includes(userId)) table.seats[free] = userId;
    if (this.getAlarm() === null) this.#nextTurn(table);
    this.#save(table);
  }

  // A move is the number of a column. Clients can send anything, so check it.
  override onMessage({ userId }: ActorConnection, data: string | Uint8Array): void {
    const table = this.#load(), discs = table.columns[Number(data)];
    if (table.seats[table.turn] !== userId || isOver(table) || !discs || discs.length === ROWS) return;
    discs.push(table.turn);
    if (isOver(table)) this.setAlarm(Date.now() + PAUSE_MS);
    else this.#nextTurn(table);
    this.#save(table);
  }

  // The turn has run out, or the pause after a round.
  override onAlarm(): void {
    let table = this.#load();
    const isPresent = this.getConnections().some(({ userId }) => userId === table.seats[table.turn]);
    if (!isPresent) table.seats[table.turn] = null;
    if (isOver(table) || nextSeat(table) === undefined) table = newTable(table.seats, table.turn);
    this.#nextTurn(table);
    this.#save(table);
  }

  /** Without players, there is no alarm, and the actor sleeps. */
  #nextTurn(table: Table): void {
    const seat = nextSeat(table);
    table.turn = seat ?? 0;
    this.setAlarm(seat === undefined ? null : Date.now() + TURN_MS);
  }

  #load(): Table {
    return this.storage.get<Table>("table") ?? newTable();
  }

  /** The table and the alarm are kept together. The broadcast waits for that, so no crash takes back what it shows. */
  #save(table: Table): void {
    this.storage.set("table", table);
    const leftMs = (this.getAlarm() ?? 0) - Date.now();
    this.broadcast(JSON.stringify({ ...table, leftMs, host } satisfies View));
  }
}
