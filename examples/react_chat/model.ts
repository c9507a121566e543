/** A real model if `MODEL_URL` names a server with OpenAI's API, and otherwise one that always gives the same answer. */
import process from "node:process";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { type LanguageModel, simulateReadableStream } from "ai";
import { MockLanguageModelV4 } from "ai/test";

const { MODEL_URL = "", MODEL_KEY = "", MODEL = "", WORD_MS = "90" } = process.env;

export const MOCK_ANSWER: string =
  `I am a mock model, so I always say the same, and slowly. That gives you time to get in my way.

Reload the page, and I go on where I was. Every word is in a log that all three nodes share, so it does not matter which of them you reach.

Press D in the terminal to deploy. Each node finishes its answers before it stops, and you will not lose a word.

Press K to kill the node that is writing this. Nobody can finish the answer then, but you are told so, and the rooms go on.

Or press Stop, and the model stops too, wherever it runs. That is all I know.`;

const mock = (): LanguageModel =>
  new MockLanguageModelV4({
    doStream: async () => ({
      stream: simulateReadableStream({
        chunkDelayInMs: Number(WORD_MS),
        chunks: [
          { type: "text-start", id: "text" },
          ...MOCK_ANSWER.split(/(?<=\s)(?=\S)/).map((delta) => ({
            type: "text-delta" as const,
            id: "text",
            delta,
          })),
          { type: "text-end", id: "text" },
          {
            type: "finish",
            finishReason: { unified: "stop", raw: undefined },
            usage: {
              inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
              outputTokens: { total: 0, text: 0, reasoning: 0 },
            },
          },
        ],
      }),
    }),
  });

export const model: LanguageModel = MODEL_URL === ""
  ? mock()
  : createOpenAICompatible({ name: "model", baseURL: MODEL_URL, apiKey: MODEL_KEY })(MODEL);
