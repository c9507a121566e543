/** Asks for a name, and then shows the lobby or a table. */
import { actorStore } from "flotilla/stores";
import { showNodes } from "../../playground/page/nodes.ts";
import type { Lobby } from "../lobby.ts";
import { NAME, SEATS } from "../rules.ts";
import { showCoach } from "./coach.ts";
import { showTable } from "./table.ts";
import { connection, find, linkTo, name, tableName } from "./user.ts";

function showForm(id: string, given: string | undefined): void {
  find(id).hidden = false;
  find(`${id} input[required]`).focus();
  if (given !== undefined) {
    find(`${id} [role=alert]`).textContent = "A name has 1 to 24 characters, and not only dots.";
  }
}

function showLobby(): void {
  showForm("#lobby", tableName);
  find<HTMLInputElement>("#lobby [name=name]").value = name ?? "";
  actorStore<Lobby>(connection, "lobby", "main").subscribe(({ view }) => {
    find("#empty").hidden = view?.length !== 0;
    find("#lobby ul").replaceChildren(...(view ?? []).map(({ table, players }) => {
      const item = document.createElement("li");
      const link = Object.assign(document.createElement("a"), { href: linkTo(table), textContent: table });
      item.append(link, ` · ${players} of ${SEATS}`);
      return item;
    }));
  });
}

let hostOf = (): string | undefined => undefined;
if (!NAME.test(name ?? "")) {
  showForm("#entrance", name);
} else {
  find<HTMLAnchorElement>("#home").href = linkTo();
  if (tableName !== undefined && NAME.test(tableName)) hostOf = showTable(tableName);
  else showLobby();
  showCoach();
}

const isHost = (port: number): boolean => hostOf() === `node-${port}`;
showNodes((port) => isHost(port) ? "host" : "", isHost);
