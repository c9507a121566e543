/**
 * Simulates a language model that streams its answer word by word. Tests use it to check that words reach the
 * client without being buffered.
 */
import { until } from "./until.ts";

/** How long `answer()` waits for one word to reach the client. */
const WORD_MS_MAX = 10_000;

export const WORDS: string[] = "The sky is blue because air scatters blue light.".split(/(?<= )/);

/**
 * Yields each of `WORDS` only after the client has received the previous word. The caller adds the received
 * words to `heard`. Throws after `WORD_MS_MAX` if a word does not arrive, for example because it is buffered.
 */
export async function* answer(heard: readonly string[]): AsyncGenerator<string> {
  for (const [index, word] of WORDS.entries()) {
    await until(`the client has got ${index} words`, () => heard.length === index, WORD_MS_MAX);
    yield word;
  }
}
