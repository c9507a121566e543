/**
 * The greedy client, which `trial.ts` starts on Bun as `greedy_client.ts ORDER`. ORDER is a `GreedyOrder` as JSON. The
 * process is ready when its loop has begun, and the loop runs until the process is told to end.
 */
import process from "node:process";
import * as Y from "yjs";
import { connect } from "../../mod.ts";
import { encodeSubscribe, KIND, TOPIC } from "../../src/protocol/sdk/frames.ts";
import { ThinPage } from "../../test/support/thin_page.ts";
import { serveCommands } from "../support/worker.ts";
import { type Counts, type GreedyOrder, type Loop, ROOM, TABLE } from "./contract.ts";
import { ScriptedClient } from "./scripted_client.ts";

/**
 * A client may renew only when the node asks. The node asks at the latest when a tenth of the longest lifetime is left,
 * so credentials that last `renewalMs` longer than that make it ask again after `renewalMs`. If the node takes nearly that
 * long for a renewal, it does not ask again, and the connection expires.
 */
const FIRST_LIFETIME_MS = 8_000;
const LEFT_AT_REQUEST_MS = FIRST_LIFETIME_MS / 10;

const UNKNOWN_AUTHOR = Uint8Array.of(1, 1, 1);
const EDITED_CELLS = 2_000;
const NOTE_BYTES = 100_000;

const { url, plan, loop } = JSON.parse(process.argv[2] ?? "{}") as GreedyOrder;
const id = `greedy-${loop}`;
const counts = { answered: 0, refused: 0, closed: 0 };
const begun = Promise.withResolvers<void>();

/** Each script connects, and resolves when the node has closed the connection. */
const SCRIPTS: Readonly<Record<Loop, () => Promise<void>>> = {
  async members() {
    const client = new ScriptedClient();
    await client.connect(url, id);
    await client.request(TOPIC.subscribe, encodeSubscribe(ROOM));
    await repeat(client, plan.inFlight, () => ask(client, TOPIC.members, ROOM));
  },

  joins: () => joinAndLeave(plan.inFlight),
  // A leave that is sent early cancels a join that still waits. Without such leaves, every join reaches the watchers.
  "single-joins": () => joinAndLeave(1),

  async renewals() {
    const client = new ScriptedClient((kind) => {
      if (kind !== KIND.renew) return;
      counts.answered++;
      client.renew({ lifetimeMs: `${LEFT_AT_REQUEST_MS + plan.renewalMs}` });
      firstRenewal.resolve();
    });
    const firstRenewal = Promise.withResolvers<void>();
    await client.connect(`${url}?lifetimeMs=${FIRST_LIFETIME_MS}`, id);
    let next = 0;
    await inLanes(plan.inFlight, async () => {
      while (next < plan.channels) {
        const answer = await client.request(TOPIC.subscribe, encodeSubscribe(`channel-${next++}`));
        if (answer === "refused") throw new Error("the node has refused a subscription");
      }
    });
    await Promise.race([firstRenewal.promise, client.closed]);
    begun.resolve();
    await client.closed;
  },

  async openings() {
    for (let isOpen = true; isOpen;) {
      using page = await openTable();
      isOpen = await sync(page);
    }
  },

  async syncs() {
    using page = await openTable();
    while (await sync(page, UNKNOWN_AUTHOR));
  },

  async edits() {
    using page = await openTable();
    const doc = new Y.Doc();
    doc.on("update", (update) => page.edit(update));
    for (let round = 0;; round++) {
      doc.transact(() => {
        for (let row = 0; row < EDITED_CELLS; row++) doc.getMap("cells").set(`50:${row}`, round);
      });
      if (!await sync(page, page.stateVector)) return;
    }
  },

  async notes() {
    const client = await connect(`${new URL("/parties/board/own", url)}?id=${id}`, { reconnect: false });
    begun.resolve();
    await inLanes(plan.inFlight, async () => {
      for (let round = 0;; round++) {
        const outcome = await client.send(`${round}`.padEnd(NOTE_BYTES), { acknowledge: true }).catch(() =>
          "closed"
        );
        if (outcome === "closed") return;
        counts[outcome === "acknowledged" ? "answered" : "refused"]++;
      }
    });
  },
};

void runForever();
await begun.promise;
await serveCommands({}, { counts: (): Counts => counts }, () => Promise.resolve());

async function runForever(): Promise<void> {
  for (;; counts.closed++) await SCRIPTS[loop]();
}

async function joinAndLeave(lanes: number): Promise<void> {
  const client = new ScriptedClient();
  await client.connect(url, id);
  await repeat(client, lanes, async () => {
    await ask(client, TOPIC.subscribe, encodeSubscribe(ROOM, true));
    await ask(client, TOPIC.unsubscribe, ROOM);
  });
}

function openTable(): Promise<ThinPage> {
  begun.resolve();
  return ThinPage.open(`${new URL(`/collab/${TABLE}`, url)}?id=${id}`);
}

/** Resolves with whether the page is still open. */
async function sync(page: ThinPage, stateVector?: Uint8Array): Promise<boolean> {
  await page.ask(stateVector);
  if (page.end === undefined) counts.answered++;
  return page.end === undefined;
}

async function ask(client: ScriptedClient, topic: number, data: string): Promise<void> {
  const answer = await client.request(topic, data);
  if (answer !== "closed") counts[answer]++;
}

async function repeat(client: ScriptedClient, lanes: number, step: () => Promise<void>): Promise<void> {
  begun.resolve();
  await inLanes(lanes, async () => {
    while (client.isOpen) await step();
  });
}

async function inLanes(lanes: number, lane: () => Promise<void>): Promise<void> {
  await Promise.all(Array.from({ length: lanes }, lane));
}
