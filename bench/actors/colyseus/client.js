import { Client } from "@colyseus/sdk";

/** See `Join` in ../game_clients.ts. */
export async function join(url, name, seen) {
  const room = await new Client(url).joinOrCreate("game", { key: name });
  room.onStateChange(seen);
}
