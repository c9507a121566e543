/**
 * A process of clients, which `site.ts` starts on Bun as `clients.ts ORDER`. ORDER is a `CrowdOrder` as JSON.
 * The process has all members of its rooms.
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { serveCommands } from "../support/worker.ts";
import {
  CONNECTING_ROOMS_MAX,
  type CrowdOrder,
  PUBLICATIONS_PER_SECOND,
  PUBLISHING_ROOMS_MAX,
} from "./contract.ts";
import { Room } from "./room.ts";

const DELIVERY_MS_MAX = 30_000;
const LOOK_MS = 250;

const { urls, processes } = JSON.parse(process.argv[2] ?? "{}") as CrowdOrder, rooms: Room[] = [];
const connectingMax = Math.ceil(CONNECTING_ROOMS_MAX / processes);
const publishingMax = Math.ceil(PUBLISHING_ROOMS_MAX / processes);
let isChatting = false, chat = Promise.resolve();

await serveCommands({}, {
  connect,
  publishInAll: () => inLanes(rooms, publishingMax, (room) => room.reachAll()),
  startChat(): void {
    isChatting = true;
    chat = keepPublishing(PUBLICATIONS_PER_SECOND / processes);
  },
  stopChat(): Promise<void> {
    isChatting = false;
    return chat;
  },
  expectLoss: (nodeId: string) => rooms.forEach((room) => room.expectLoss(nodeId)),
  away: () => rooms.reduce((sum, { away }) => sum + away, 0),
  check,
  tallies: () => rooms.map(({ tally }) => tally),
}, () => Promise.resolve());

async function connect(numbers: readonly number[]): Promise<void> {
  const added = numbers.map((number) => new Room(number));
  rooms.push(...added);
  await inLanes(added, connectingMax, (room) => room.connect(urls));
}

/** The rooms take turns. The rate falls if the cluster does not keep up. */
async function keepPublishing(perSecond: number): Promise<void> {
  const inFlight = new Set<Promise<unknown>>();
  for (let turn = 0; isChatting; turn++) {
    const room = rooms[turn % rooms.length] as Room;
    if (!room.isPublishing) {
      const publishing: Promise<unknown> = room.publish().then(() => inFlight.delete(publishing));
      inFlight.add(publishing);
    }
    await sleep(1_000 / perSecond);
    if (inFlight.size >= publishingMax) await Promise.race(inFlight);
  }
  await Promise.all(inFlight);
}

/** Waits until each client has all acknowledged messages of its room, once and in order. Throws if one does not. */
async function check(): Promise<void> {
  const deadline = performance.now() + DELIVERY_MS_MAX;
  for (
    let open = rooms;
    (open = open.filter(({ faults }) => faults.length > 0)).length > 0;
    await sleep(LOOK_MS)
  ) {
    if (performance.now() < deadline) continue;
    const faults = open.flatMap((room) => room.faults);
    throw new Error(`${faults.length} clients have wrong messages:\n${faults.slice(0, 10).join("\n")}`);
  }
}

async function inLanes(
  all: readonly Room[],
  lanes: number,
  work: (room: Room) => Promise<void>,
): Promise<void> {
  const waiting = all.values();
  await Promise.all(Array.from({ length: lanes }, async () => {
    for (const room of waiting) await work(room);
  }));
}
