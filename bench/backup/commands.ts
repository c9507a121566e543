/** What a node does for the benchmark of backups. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { writeFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import type { ServableCluster } from "../../mod.ts";
import type { Commands } from "../support/worker.ts";

export const MESSAGES = 10;
export const MESSAGE_BYTES = 1_000;
export const WRITERS = 10;
/** Only the user who is erased has written this. */
export const SECRET = "the secret of ann";
const AT_ONCE = 100;
const PAUSE_MS = 20;

export interface Traffic {
  readonly messages: number;
  readonly slowestMs: number;
}

export function backupCommands(cluster: ServableCluster): Commands {
  let isChatting = false, traffic: Promise<Traffic> | undefined;
  async function* inRooms<Result>(
    rooms: number,
    call: (name: string) => Promise<Result>,
  ): AsyncGenerator<Result> {
    for (let from = 0; from < rooms; from += AT_ONCE) {
      yield* await Promise.all(
        Array.from({ length: Math.min(AT_ONCE, rooms - from) }, (_, at) => call(`room:${from + at}`)),
      );
    }
  }
  async function chat(rooms: number): Promise<Traffic> {
    let messages = 0, slowestMs = 0;
    await Promise.all(Array.from({ length: WRITERS }, async () => {
      for (; isChatting; await sleep(PAUSE_MS)) {
        const since = performance.now();
        await cluster.channel(`room:${messages++ * 7_919 % rooms}`).publish("traffic");
        slowestMs = Math.max(slowestMs, performance.now() - since);
      }
    }));
    return { messages, slowestMs };
  }
  return {
    async fillRooms(rooms: number) {
      const publish = (name: string, number: number): Promise<unknown> => {
        const userId = number === 3 && /[:0]0$/.test(name) ? "ann" : "bob";
        const text = `${userId === "ann" ? SECRET : ""} ${name} ${number}`.padEnd(MESSAGE_BYTES, name);
        return cluster.node.channels.handles.publish(name, text, {}, { connectionId: "c", userId });
      };
      await Array.fromAsync(inRooms(rooms, async (name) => {
        await Promise.all(Array.from({ length: MESSAGES }, (_, number) => publish(name, number)));
      }));
    },
    /** Hashes the texts, offsets, times and senders of the messages from before the traffic. */
    async digest(rooms: number) {
      const hash = createHash("sha1");
      for await (const page of inRooms(rooms, (name) => cluster.channel(name).history({ last: 1_000 }))) {
        for (const { data, offset, time, connectionId, userId } of page.slice(0, MESSAGES)) {
          hash.update([data, offset, time, connectionId, userId].join());
        }
      }
      return hash.digest("hex");
    },
    beginTraffic(rooms: number) {
      isChatting = true;
      traffic = chat(rooms);
    },
    endTraffic() {
      isChatting = false;
      return traffic;
    },
    backup: (file: string) => writeFile(file, cluster.backup()),
    restore: (file: string) => cluster.restore(createReadStream(file)),
    erase: () => cluster.user("ann").erase(),
  };
}
