/** The rules of four in a row, for up to four players. The actor and the page share them. */
export const COLUMNS = 9, ROWS = 6, TURN_MS = 15_000, PAUSE_MS = 6_000;

export interface Table {
  /** The players' names. Null is a free seat. */
  seats: (string | null)[];
  /** The seat of each disc, by column, from the bottom. */
  columns: number[][];
  /** The seat that moves next, or that has ended the round. */
  turn: number;
}

/** What the actor sends after each change. */
export interface View extends Table {
  /** The time until the alarm. */
  readonly leftMs: number;
  readonly host: string;
}

export function newTable(seats: Table["seats"] = [null, null, null, null], turn = 0): Table {
  return { seats, columns: Array.from({ length: COLUMNS }, () => []), turn };
}

/** Returns the next seat that is taken, or undefined if all are free. */
export function nextSeat({ seats, turn }: Table): number | undefined {
  return seats.map((_, step) => (turn + step + 1) % seats.length).find((seat) => seats[seat] !== null);
}

/** Returns the column and the row of four discs in a row. */
export function winningLine({ columns }: Table): [number, number][] | undefined {
  for (const [column, discs] of columns.entries()) {
    for (const [row, seat] of discs.entries()) {
      for (const [right, up] of [[1, 0], [0, 1], [1, 1], [1, -1]] as const) {
        const line = [0, 1, 2, 3].map((step): [number, number] => [column + step * right, row + step * up]);
        if (line.every(([x, y]) => columns[x]?.[y] === seat)) return line;
      }
    }
  }
}

export function isOver(table: Table): boolean {
  return winningLine(table) !== undefined || table.columns.every((discs) => discs.length === ROWS);
}
