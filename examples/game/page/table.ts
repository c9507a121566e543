/** Shows the view of a game, and makes the player's moves. */
import { actorStore } from "flotilla/stores";
import type { Game } from "../game.ts";
import { COLUMNS, isOver, PAUSE_MS, ROWS, TURN_MS, winningLine } from "../rules.ts";
import { connection, find } from "./user.ts";

/** Returns a function that tells which node runs the game. */
export function showTable(table: string): () => string | undefined {
  const game = actorStore<Game>(connection, "game", table);
  let isSending = false;
  let refusal = "";

  /** If the host dies, the move waits for the next one. */
  async function drop(column: number): Promise<void> {
    isSending = true;
    refusal = "";
    show();
    await game.get().call("drop", column).catch((error: Error) => refusal = error.message);
    isSending = false;
    show();
  }

  const buttons = Array.from({ length: COLUMNS }, (_, column) => {
    const button = document.createElement("button");
    button.append(...Array.from({ length: ROWS }, () => document.createElement("i")));
    button.ariaLabel = `Column ${column + 1}`;
    button.onclick = () => button.ariaDisabled === "false" && drop(column);
    return button;
  });

  function statusText(): string {
    const { view, status, error } = game.get();
    if (status === "closed") return `Closed: ${error?.message}`;
    if (status !== "connected" || view === undefined) return "Connecting …";
    const isOwn = view.ownSeat === view.turn;
    const player = view.players[view.turn];
    if (winningLine(view.board)) return isOwn ? "You win!" : `${player} wins!`;
    if (isOver(view.board)) return "A draw";
    if (!isOwn) return `${player}’s turn`;
    return isSending ? "Sending your move …" : "Your turn";
  }

  function show(): void {
    const { view, status } = game.get();
    find("[role=status]").textContent = statusText();
    if (view === undefined) return;
    const { players, ownSeat, board, turn } = view;
    const line = winningLine(board);
    const canMove = ownSeat === turn && !isOver(board) && !isSending && status === "connected";
    find("section").className = `seat-${turn}`;
    find("#note").textContent = ownSeat === null ? "You are watching, and get the next free seat." : refusal;
    find("#seats").replaceChildren(...players.flatMap((player, seat) => {
      if (player === null) return [];
      const item = document.createElement("li");
      item.textContent = seat === ownSeat ? `${player} (you)` : player;
      item.className = `seat-${seat}`;
      item.ariaCurrent = `${seat === turn}`;
      return item;
    }));
    for (const [column, button] of buttons.entries()) {
      const discs = board[column] ?? [];
      button.ariaDisabled = `${!canMove || discs.length === ROWS}`;
      for (const [row, hole] of [...button.children].entries()) {
        hole.className = row < discs.length ? `disc seat-${discs[row]}` : row === discs.length ? "next" : "";
        hole.classList.toggle("wins", line?.some(([x, y]) => x === column && y === row) ?? false);
      }
    }
  }

  // This clock is only for show. The actor's alarm ends the turn.
  setInterval(() => {
    const { view } = game.get();
    if (view === undefined) return;
    const leftMs = Math.max((view.endsAt ?? 0) - Date.now(), 0);
    const isPause = isOver(view.board);
    find<HTMLProgressElement>("progress").value = leftMs / (isPause ? PAUSE_MS : TURN_MS);
    find("[role=timer]").textContent = `${isPause ? "next round in " : ""}${Math.ceil(leftMs / 1_000)} s`;
  }, 100);

  find("#table").textContent = table;
  find("#board").append(...buttons);
  find("section").hidden = false;
  game.subscribe(show);
  return () => game.get().view?.host;
}
