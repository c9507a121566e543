/** Publishes one message in each of many rooms over HTTP: with a request for each, and with one batch. */
import { Agent, request } from "node:http";
import { API_TOKEN, HOST } from "../chat/contract.ts";

export const ROOMS = 500;
const TEXT = "x".repeat(200);
const ROUNDS = { warmUp: 6, measured: 9 };

/** In milliseconds, for all rooms. */
export interface Times {
  readonly requestsMs: number;
  readonly batchMs: number;
}

/** The requests follow each other on one connection that stays open. Rejects if a publication is not kept. */
export async function timeBatches(port: number, withKeys: boolean): Promise<Times[]> {
  const agent = new Agent({ keepAlive: true }), rounds: Times[] = [];
  const rooms = Array.from({ length: ROOMS }, (_, at) => `r${at}`);
  const post = (path: string, type: string, body: string, offsets: number): Promise<void> =>
    new Promise((resolve, reject) => {
      const key = withKeys ? { "idempotency-key": crypto.randomUUID() } : {};
      const headers = { authorization: `Bearer ${API_TOKEN}`, "content-type": type, ...key };
      request({ agent, host: HOST, port, path, method: "POST", headers }, async (response) => {
        const answer = (await response.toArray()).join("");
        if (answer.split('"offset"').length === offsets + 1) resolve();
        else reject(new Error(`${path} has answered ${answer.slice(0, 300)}`));
      }).on("error", reject).end(body);
    });
  for (let round = 0; round < ROUNDS.warmUp + ROUNDS.measured; round++) {
    const start = performance.now();
    for (const room of rooms) await post(`/api/channels/${room}`, "text/plain", TEXT, 1);
    const middle = performance.now(), publications = rooms.map((channel) => ({ channel, text: TEXT }));
    await post("/api/batch", "application/json", JSON.stringify({ publications }), ROOMS);
    rounds.push({ requestsMs: middle - start, batchMs: performance.now() - middle });
  }
  agent.destroy();
  return rounds.slice(ROUNDS.warmUp);
}
