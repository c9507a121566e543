/** Shows the view of a game, and makes the player's moves. */
import { actorStore } from "flotilla/stores";
import type { Game } from "../game.ts";
import { COLUMNS, countPlayers, isOver, PAUSE_MS, ROWS, TURN_MS, winningLine } from "../rules.ts";
import { connection, find, linkTo } from "./user.ts";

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
    const { view, status } = game.get();
    if (status !== "connected" || view === undefined) return "Connecting …";
    if (countPlayers(view.players) < 2) return "Waiting for an opponent …";
    const isOwn = view.ownSeat === view.turn;
    const player = view.players[view.turn];
    if (winningLine(view.board)) return isOwn ? "You win!" : `${player} wins!`;
    if (isOver(view.board)) return "A draw";
    if (!isOwn) return `${player}’s turn`;
    return isSending ? "Sending your move …" : "Your turn";
  }

  function noteText(): string {
    const { view } = game.get();
    if (view?.ownSeat === null) return "You are watching, and get the next free seat.";
    return countPlayers(view?.players ?? []) < 2
      ? "To play both sides, join this table in a new tab."
      : refusal;
  }

  /** The store does not connect again after an erasure or a refusal. */
  function showClosed(): void {
    const { error } = game.get();
    find("section").hidden = true;
    find("#seats").replaceChildren();
    find("#closed").hidden = false;
    find("#closed h2").textContent = error?.code === "closed"
      ? "This table was closed"
      : "You cannot join this table";
    find<HTMLAnchorElement>("#closed a").href = linkTo();
  }

  function show(): void {
    const { view, status } = game.get();
    if (status === "closed") return showClosed();
    find("[role=status]").textContent = statusText();
    if (view === undefined) return;
    const { players, ownSeat, board, turn } = view;
    const line = winningLine(board);
    const isOn = countPlayers(players) > 1;
    const canMove = isOn && ownSeat === turn && !isOver(board) && !isSending && status === "connected";
    find("section").className = `seat-${turn}`;
    find("#note").textContent = noteText();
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
    const isOn = countPlayers(view.players) > 1;
    const leftMs = isOn ? Math.max((view.endsAt ?? 0) - Date.now(), 0) : 0;
    const isPause = isOver(view.board);
    find<HTMLProgressElement>("progress").value = leftMs / (isPause ? PAUSE_MS : TURN_MS);
    find("[role=timer]").hidden = !isOn;
    find("[role=timer]").textContent = `${isPause ? "next round in " : ""}${Math.ceil(leftMs / 1_000)} s`;
  }, 100);

  find("#table").textContent = table;
  find("#board").append(...buttons);
  find("section").hidden = false;
  game.subscribe(show);
  return () => game.get().view?.host;
}
