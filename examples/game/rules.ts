/** The rules of four in a row, for up to four players. The actor and the page share them. */
export const COLUMNS = 9;
export const ROWS = 6;
export const SEATS = 4;
export const TURN_MS = 15_000;
export const PAUSE_MS = 6_000;
/** What the name of a table or a player may be. No URL can have "." or ".." as a part of its path. */
export const NAME = /^(?!\.+$)\S(.{0,22}\S)?$/u;

/** The seat of each disc, by column, from the bottom. */
export type Board = number[][];

export function newBoard(): Board {
  return Array.from({ length: COLUMNS }, () => []);
}

export function countPlayers(seats: readonly unknown[]): number {
  return seats.filter((seat) => seat !== null).length;
}

/** Returns the next seat after `turn` that is taken, or undefined if all are free. */
export function nextSeat(seats: readonly unknown[], turn: number): number | undefined {
  return seats.map((_, step) => (turn + step + 1) % SEATS).find((seat) => seats[seat] !== null);
}

/** Returns the column and the row of four discs in a row. */
export function winningLine(board: Board): [number, number][] | undefined {
  for (const [column, discs] of board.entries()) {
    for (const [row, seat] of discs.entries()) {
      for (const [right, up] of [[1, 0], [0, 1], [1, 1], [1, -1]] as const) {
        const line = [0, 1, 2, 3].map((step): [number, number] => [column + step * right, row + step * up]);
        if (line.every(([x, y]) => board[x]?.[y] === seat)) return line;
      }
    }
  }
}

export function isOver(board: Board): boolean {
  return winningLine(board) !== undefined || board.every((discs) => discs.length === ROWS);
}
