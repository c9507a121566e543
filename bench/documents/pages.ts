/** All pages of one contender, which `trial.ts` starts as `pages.ts PORTS`. PORTS has the nodes' ports as JSON. */
import { HocuspocusProvider } from "@hocuspocus/provider";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Doc } from "yjs";
import { until } from "../../test/support/until.ts";
import { percentile } from "../support/numbers.ts";
import { serveCommands } from "../support/worker.ts";
import { LOAD, PATH, type Typed } from "./contract.ts";

const SETTLED_MS_MAX = 30_000;

const ports = JSON.parse(process.argv[2] ?? "[]") as number[];
let edits = 0, arrivals = 0, delaysMs: number[] = [], isTyping = false;

/** Each page types into a text of its own, so that the length of that text says which edits have arrived. */
const pages = Array.from({ length: LOAD.documents }, (_, number) => {
  const typedAt = ports.map((): number[] => []);
  return ports.map((port, own) => {
    const document = new Doc(), text = document.getText(`page-${own}`);
    for (const [other, times] of typedAt.entries()) {
      if (other === own) continue;
      const shown = document.getText(`page-${other}`);
      let seen = 0;
      shown.observe(() => {
        for (; seen < shown.length; seen++, arrivals++) {
          delaysMs.push(performance.now() - (times[seen] as number));
        }
      });
    }
    const provider = new HocuspocusProvider({
      url: `ws://127.0.0.1:${port}${PATH}`,
      name: `document-${number}`,
      document,
    });
    return {
      provider,
      type(): void {
        typedAt[own]?.push(performance.now());
        text.insert(text.length, "x");
      },
    };
  });
}).flat();

async function typeSteadily(): Promise<void> {
  for (let dueAt = performance.now(); isTyping; dueAt += 1_000 / LOAD.editsPerSecond, edits++) {
    if (dueAt > performance.now()) await sleep(dueAt - performance.now());
    pages[Math.floor(Math.random() * pages.length)]?.type();
  }
}

let typing = Promise.resolve();
await until("the pages to be open", () => pages.every(({ provider }) => provider.isSynced), SETTLED_MS_MAX);
await serveCommands({}, {
  async begin(runUpMs: number): Promise<void> {
    isTyping = true;
    typing = typeSteadily();
    await sleep(runUpMs);
  },
  async measure(ms: number): Promise<Typed> {
    const before = edits, from = performance.now();
    delaysMs = [];
    await sleep(ms);
    const editsPerSecond = 1_000 * (edits - before) / (performance.now() - from);
    return { editsPerSecond, p50Ms: percentile(delaysMs, 0.5), p99Ms: percentile(delaysMs, 0.99) };
  },
  async finish(): Promise<void> {
    isTyping = false;
    await typing;
    await until(
      "each edit to be saved, and on the other pages",
      () =>
        arrivals === edits * (ports.length - 1) &&
        pages.every(({ provider }) => !provider.hasUnsyncedChanges),
      SETTLED_MS_MAX,
    );
  },
}, () => Promise.resolve());
