/** A language model behind OpenAI's API. Its answer names the question, and it records who has asked what. */
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

const WORDS = 30;
const WORD_MS = 100;

export const answerTo = (question) =>
  `On ${question}: ${Array.from({ length: WORDS }, (_, at) => at).join(" ")}.`;

export async function startModelServer() {
  /** Each has the `questions` of its conversation, the `node` that has sent it, and `endedAt`. */
  const calls = [];
  const server = createServer(async (request, response) => {
    const body = await request.toArray().catch(() => undefined);
    if (body === undefined) return;
    const questions = JSON.parse(Buffer.concat(body)).messages.filter(({ role }) => role === "user")
      .map(({ content }) => content);
    const call = { questions, node: Number(request.headers.authorization.split(" ")[1]), endedAt: Infinity };
    const send = (choice) => response.write(`data: ${JSON.stringify({ choices: [choice] })}\n\n`);
    calls.push(call);
    response.writeHead(200, { "content-type": "text/event-stream" });
    for (const content of answerTo(questions.at(-1)).split(/(?= )/)) {
      if (response.destroyed) break;
      send({ delta: { content } });
      await sleep(WORD_MS);
    }
    send({ delta: {}, finish_reason: "stop" });
    response.end("data: [DONE]\n\n");
    call.endedAt = performance.now();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${server.address().port}/v1`,
    calls,
    callsFor: (question) => calls.filter(({ questions }) => questions.at(-1) === question),
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
    },
  };
}
