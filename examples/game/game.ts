/** One table. Any node can go on from its storage and its alarms. */
import { Actor, type ActorCalls, type ActorConnection, type AlarmContext } from "flotilla/actors";
import { defineEvents, InvalidDataError } from "flotilla/events";
import { z } from "zod";
import type { Lobby } from "./lobby.ts";
import {
  type Board,
  COLUMNS,
  countPlayers,
  isOver,
  newBoard,
  nextSeat,
  PAUSE_MS,
  ROWS,
  SEATS,
  TURN_MS,
} from "./rules.ts";

/** A move that was made in time may have waited for a new host. It gets this long to arrive. */
const GRACE_MS = 3_000;

const events = defineEvents({ calls: { drop: { input: z.int().min(0).max(COLUMNS - 1) } } });

interface Table {
  /** Null is a free seat. */
  seats: ({ userId: string | null; name: string } | null)[];
  board: Board;
  /** The seat that moves next, or that has ended the round. */
  turn: number;
}

export class Game extends Actor<typeof events> {
  static events = events;
  override readonly kind = "game";
  readonly #graceEndsAt = this.now() + GRACE_MS;

  calls: ActorCalls<typeof events> = {
    drop: (column, { userId }) => {
      const table = this.#load();
      const discs = table.board[column] ?? [];
      if (countPlayers(table.seats) < 2) throw new InvalidDataError("Wait for an opponent.");
      if (table.seats[table.turn]?.userId !== userId || isOver(table.board)) {
        throw new InvalidDataError("It is not your turn.");
      }
      if (discs.length === ROWS) throw new InvalidDataError("That column is full.");
      discs.push(table.turn);
      if (isOver(table.board)) this.setAlarm(this.now() + PAUSE_MS, { name: "turn" });
      else this.#nextTurn(table);
      this.storage.set("table", table);
    },
  };

  /** A userId lets anybody play as that user here, so the view has only names. */
  view({ userId }: ActorConnection) {
    const { seats, board, turn } = this.#load();
    const seat = seats.findIndex((player) => player?.userId === userId);
    return {
      players: seats.map((player) => player?.name ?? null),
      ownSeat: seat < 0 ? null : seat,
      board,
      turn,
      endsAt: this.getAlarm({ name: "turn" }),
      host: this.cluster.nodeId,
    };
  }

  override onConnect(): void {
    const table = this.#load();
    const earlier = countPlayers(table.seats);
    this.#seatVisitors(table);
    if (earlier === 0) this.#nextTurn(table);
    // A lone player's alarm only looks whether she is still there. Her turn begins when an opponent comes.
    if (earlier === 1) this.setAlarm(this.now() + TURN_MS, { name: "turn" });
    this.storage.set("table", table);
  }

  override async onAlarm({ name }: AlarmContext): Promise<void> {
    if (name === "turn") return this.#timeIsUp();
    // An alarm rings until it has succeeded, so the lobby hears of the players in spite of a crash.
    const players = countPlayers(this.#load().seats);
    await this.storage.sync(); // the lobby drops a table that has nothing stored
    await this.actors.get<Lobby>("lobby", "main").call("report", { table: this.name, players });
  }

  /** The turn has run out, or the pause after a round. */
  #timeIsUp(): void {
    if (this.now() < this.#graceEndsAt) return this.setAlarm(this.#graceEndsAt, { name: "turn" });
    const table = this.#load();
    const present = this.getConnections().map(({ userId }) => userId);
    const player = table.seats[table.turn];
    if (player && !present.includes(player.userId)) {
      table.seats[table.turn] = null;
      this.setAlarm(this.now(), { name: "report" });
    }
    if (isOver(table.board) || countPlayers(table.seats) < 2) table.board = newBoard();
    this.#seatVisitors(table);
    this.#nextTurn(table);
    if (countPlayers(table.seats) > 0) this.storage.set("table", table);
    else this.storage.delete("table");
  }

  /** The seat of somebody who has left stays free while her discs are on the board. */
  #seatVisitors({ seats, board }: Table): void {
    for (const { userId, info } of this.getConnections()) {
      const free = seats.findIndex((player, seat) => player === null && !board.flat().includes(seat));
      if (free < 0 || seats.some((player) => player?.userId === userId)) continue;
      seats[free] = { userId, name: String(info) };
      this.setAlarm(this.now(), { name: "report" });
    }
  }

  /** Without players, there is no alarm, and the actor sleeps. */
  #nextTurn(table: Table): void {
    const seat = nextSeat(table.seats, table.turn);
    table.turn = seat ?? 0;
    this.setAlarm(seat === undefined ? null : this.now() + TURN_MS, { name: "turn" });
  }

  #load(): Table {
    return this.storage.get<Table>("table") ??
      { seats: Array(SEATS).fill(null), board: newBoard(), turn: SEATS - 1 };
  }
}
