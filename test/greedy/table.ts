/**
 * Each way in which a client can make a node keep, store or compute something, and ordinary heavy use. A row resolves with
 * what its user was told at last, which must match `told`.
 */
import { expect } from "bun:test";
import { tableOf, textOf } from "../support/thin_page.ts";
import { until } from "../support/until.ts";
import { HEAP_MB, Site, WAIT_MS } from "./site.ts";

const MB = 1_000_000;
const NOTHING = /^nothing$/;
const range = (count) => Array.from({ length: count }, (_, at) => at);

/** Calls `step` until that resolves with a refusal. */
async function repeat(times, step) {
  for (const at of range(times)) {
    const refusal = await step(at);
    if (refusal !== undefined) return refusal;
  }
  return "nothing";
}

async function fill(site, name, update, user = "hog") {
  const page = await site.thinPage(user, name);
  page.edit(update);
  await page.ask();
  return page;
}

async function pin(player, note) {
  const outcome = await player.send(note, { acknowledge: true }).catch(({ message }) => message);
  if (outcome === "acknowledged") return undefined;
  await until("the reason", () => player.ends.length > 0, 2_000).catch(() => {});
  return player.ends[0] ?? outcome;
}

const publish = (client, name, bytes) =>
  client.channel(name).publish("x".repeat(bytes)).then(() => undefined, ({ message }) => message);

export const FLOODS = {
  "opens large tables": {
    told: /^memory-limit$/,
    run(site) {
      const table = tableOf(100_000);
      return repeat(12, async (at) => (await fill(site, `table${at}`, table)).end);
    },
  },
  "opens twelve tables of the database at once": {
    told: /^memory-limit$/,
    async run(site) {
      await site.chore("import", 100_000);
      const pages = await Promise.all(range(12).map((at) => site.thinPage("hog", `row${at}`)));
      await Promise.all(pages.map((page) => page.ask()));
      return [...new Set(pages.flatMap(({ end }) => end ?? []))].join();
    },
  },
  "opens thousands of documents": {
    told: /^memory-limit$/,
    run(site) {
      const socket = site.socket();
      return repeat(40, async (batch) => {
        const pages = range(100).map((at) => site.page("hog", `empty ${batch} ${at}`, socket));
        return (await Promise.all(pages.map((page) => page.outcome()))).find((outcome) =>
          outcome !== "saved"
        );
      });
    },
  },
  "has a photo in her cursor": {
    told: /^cursor-too-large$/,
    async run(site) {
      const page = await site.thinPage("hog", "photos");
      page.showCursor(1, { photo: "x".repeat(5 * MB) });
      await page.ask();
      return page.end;
    },
  },
  "has a thousand large cursors": {
    told: /^memory-limit$/,
    async run(site) {
      const page = await site.thinPage("hog", "cursors");
      return await repeat(1_000, async (at) => {
        page.showCursor(at, { name: "x".repeat(60_000) });
        await page.ask(Uint8Array.of(1, 1, 1));
        return page.end;
      });
    },
  },
  "pastes into one document after the other": {
    told: /^hourly-limit$/,
    run(site) {
      const paste = textOf(5 * MB);
      return repeat(35, async (at) => {
        using page = await fill(site, `paste${at}`, paste);
        await until("the document to be unloaded", async () => {
          page[Symbol.dispose]();
          return (await site.chore("look")).memory.documents < MB;
        }, WAIT_MS);
        return /limit/.exec(page.end)?.input;
      });
    },
  },
  "opens one table 90 times": {
    told: NOTHING,
    async run(site) {
      await fill(site, "budget", tableOf(100_000));
      const pages = await Promise.all(range(90).map(() => site.thinPage("hog", "budget")));
      await Promise.all(pages.map((page) => page.ask()));
      return pages.find(({ end }) => end !== undefined)?.end ?? "nothing";
    },
  },
  "pins long notes on many boards": {
    told: /limit/,
    run: (site) =>
      repeat(24, async (at) => {
        const player = site.player("hog", `board${at}`);
        const told = await repeat(15, () => pin(player, "x".repeat(MB)));
        return told === "nothing" ? undefined : told;
      }),
  },
  "pastes into 30 rooms": {
    told: NOTHING,
    run(site) {
      const client = site.client("hog");
      return repeat(600, (at) => publish(client, `room:hog${at % 30}`, 200_000));
    },
  },
  "sends pictures faster than a phone reads": {
    told: /^the phone is told of a gap$/,
    async run(site) {
      const client = site.client("hog"), phone = await site.phone("eva"), room = phone.channel("pictures");
      const heard = [];
      await room.subscribe();
      room.on("subscribed", () => heard.push("is told of a gap"));
      phone.on("disconnect", ({ code }) => heard.push(`is closed with ${code}`));
      phone.stall(true);
      await repeat(80, () => publish(client, "pictures", MB / 2));
      phone.stall(false);
      await until("the phone to hear of it", () => heard.length > 0, WAIT_MS);
      return `the phone ${heard[0]}`;
    },
  },
  "joins thousands of channels": {
    told: /connectionChannelsMax/,
    run(site) {
      const client = site.client("hog");
      return repeat(
        5_000,
        (at) => client.channel(`channel${at}`).subscribe().then(() => undefined, ({ message }) => message),
      );
    },
  },
};

export const HEAVY_USES = {
  "has 300 small documents on one socket": {
    told: /^saved$/,
    async run(site) {
      const socket = site.socket(), pages = range(300).map((at) => site.page("eva", `item ${at}`, socket));
      for (const page of pages) page.type("x".repeat(500));
      return [...new Set(await Promise.all(pages.map((page) => page.outcome())))].join();
    },
  },
  "fills a text to documentBytesMax": {
    told: /^document-too-large after 16 MB$/,
    async run(site) {
      const page = site.page("eva", "novel");
      await page.outcome();
      for (let megabytes = 0;; megabytes++) {
        page.type("x".repeat(MB));
        const outcome = await page.outcome();
        if (outcome !== "saved") return `${outcome} after ${megabytes} MB`;
      }
    },
  },
  "teaches a class of 100 in one document": {
    told: /^saved$/,
    async run(site) {
      await fill(site, "lesson", textOf(200_000), "eva");
      const pages = range(100).map((at) => site.page(`pupil${at}`, "lesson"));
      for (const page of pages) page.type("here;");
      const outcomes = await Promise.all(pages.map((page) => page.outcome()));
      await until("all answers", () => pages.every(({ text }) => text.length === 200_500), WAIT_MS);
      return [...new Set(outcomes)].join();
    },
  },
  "has 10,000 small actors": {
    told: /^0$/,
    // They stay, and take half of Redis.
    usedMax: 0.7,
    async run(site) {
      const counts = new Set();
      for (const batch of range(100)) {
        for (
          const count of await Promise.all(
            range(100).map((at) => site.chore("count", `small ${batch} ${at}`)),
          )
        ) counts.add(count);
      }
      return [...counts].join();
    },
  },
};

/** Runs a row beside ordinary users. Then bans and erases its user, and expects room for the next heavy one. */
export async function runRow({ run, told, usedMax = 0.5 }, runtime, store) {
  await using site = new Site();
  await site.start(runtime, store);
  let heard;
  const faults = await site.beside(async () => heard = await run(site));
  expect({ faults, heard: told.test(heard) || heard }).toEqual({ faults: [], heard: true });
  expect((await site.chore("look")).heapBytes).toBeLessThan(HEAP_MB * MB);

  await site.chore("ban", "hog");
  const made = Object.entries(site.made).map(([kind, names]) => [kind, [...names]]);
  await site.chore("erase", { userId: "hog", ...Object.fromEntries(made) });
  await until("room in the store", async () => (await site.chore("look")).fullness < usedMax, WAIT_MS);
  const page = site.page("fay", "afterwards");
  page.type("x".repeat(2 * MB));
  expect(await page.outcome()).toBe("saved");
  expect(await pin(site.player("fay", "afterwards"), "x".repeat(MB / 2))).toBe(undefined);
}
