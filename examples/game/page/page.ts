/** Shows what the actor sends, and sends it the player's moves. */
import { createClient } from "flotilla/client";
import { showNodes } from "../../playground/page/nodes.ts";
import { COLUMNS, isOver, PAUSE_MS, ROWS, TURN_MS, type View, winningLine } from "../rules.ts";

const find = <Found extends HTMLElement>(selector: string): Found => document.querySelector<Found>(selector)!;
const name = new URLSearchParams(location.search).get("name");
let view: View | undefined, endsAt = 0, isSending = false;

const client = name ? createClient(`/parties/game/harbour?${new URLSearchParams({ name })}`) : undefined;
client?.on("message", (data) => {
  view = JSON.parse(String(data)) as View;
  endsAt = performance.now() + view.leftMs;
  show();
});
for (const event of ["disconnect", "close"] as const) client?.on(event, show);

/** If the host dies, the move waits for the next one. */
async function move(column: number): Promise<void> {
  isSending = true;
  show();
  await client?.send(String(column), { acknowledge: true, timeoutMs: TURN_MS });
  isSending = false;
  show();
}

const buttons = Array.from({ length: COLUMNS }, (_, column) => {
  const button = document.createElement("button");
  button.append(...Array.from({ length: ROWS }, () => document.createElement("i")));
  button.ariaLabel = `Column ${column + 1}`;
  button.onclick = () => button.ariaDisabled === "false" && move(column);
  return button;
});

function show(): void {
  if (view === undefined) return;
  const { seats, columns, turn } = view, line = winningLine(view), isOwn = seats[turn] === name;
  const canMove = isOwn && !isOver(view) && !isSending && client!.connected;
  find("section").className = `seat-${turn}`;
  find("[role=status]").textContent = !client!.connected
    ? "Connecting …"
    : line
    ? isOwn ? "You win!" : `${seats[turn]} wins!`
    : isOver(view)
    ? "A draw"
    : isOwn
    ? isSending ? "Sending your move …" : "Your turn"
    : `${seats[turn]}’s turn`;
  find("#seats").replaceChildren(...seats.flatMap((player, seat) => {
    if (player === null) return [];
    const item = document.createElement("li");
    item.textContent = player === name ? `${player} (you)` : player;
    item.className = `seat-${seat}`;
    item.ariaCurrent = `${seat === turn}`;
    return item;
  }));
  for (const [column, button] of buttons.entries()) {
    const discs = columns[column]!;
    button.ariaDisabled = `${!canMove || discs.length === ROWS}`;
    for (const [row, hole] of [...button.children].entries()) {
      hole.className = row < discs.length ? `disc seat-${discs[row]}` : row === discs.length ? "next" : "";
      hole.classList.toggle("wins", line?.some(([x, y]) => x === column && y === row) ?? false);
    }
  }
}

// This clock is only for show. The actor's alarm ends the turn.
setInterval(() => {
  if (view === undefined) return;
  const leftMs = Math.max(endsAt - performance.now(), 0);
  find<HTMLProgressElement>("progress").value = leftMs / (isOver(view) ? PAUSE_MS : TURN_MS);
  find("[role=timer]").textContent = `${isOver(view) ? "next round in " : ""}${Math.ceil(leftMs / 1_000)} s`;
}, 100);

find("#board").append(...buttons);
find("form").hidden = client !== undefined;
find("section").hidden = client === undefined;

const isHost = (port: number): boolean => view?.host === `node-${port}`;
const isOwn = (port: number): boolean => client?.connected === true && client.nodeId === `node-${port}`;
showNodes((port) => [isHost(port) && "host", isOwn(port) && "your node"].filter(Boolean).join(", "), isHost);
