/** Stands in for a language model: it has one answer, and says it slowly. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Model } from "./coach.ts";

const WORD_MS = 200;
const ADVICE =
  `Begin in the middle, because most lines pass through it. Before each move, look whether the next player
  has three in a row, and whether your disc would open the hole above it for somebody. Then build two lines that each
  lack one disc, since only one of them can be blocked. With three or four players, let the others do the blocking: the
  one who moves just before a winner has no choice. And when you are unsure, play low, and keep the high holes for later.`;

export const model: Model = async function* (_question, said, signal) {
  for (const word of ADVICE.split(/\s+/).slice(said.length)) {
    await sleep(WORD_MS, undefined, { signal });
    yield `${word} `;
  }
};
