/** A backend that publishes through Centrifugo's server API, and repeats a call until it has an answer. */
import { until } from "../support/until.ts";
import { SECRET, WAIT_MS } from "./fleet.ts";
import { ROOM } from "./kinds.ts";

export class Backend {
  failedCalls = 0;
  /** The messages whose repetition was answered with another offset. */
  misplaced = [];
  #url;

  constructor(port) {
    this.#url = `http://127.0.0.1:${port}/centrifuge/api`;
  }

  /** Publishes twice, as if the first answer was lost. The balancer chooses a node for each call. */
  async publish(data) {
    const params = { data, idempotency_key: data.id };
    const first = await this.call("publish", params), second = await this.call("publish", params);
    if (first.offset !== second.offset) this.misplaced.push({ id: data.id, first, second });
  }

  async call(method, params) {
    const body = JSON.stringify({ channel: ROOM, ...params });
    let result;
    await until(`an answer to ${method}`, async () => {
      const init = {
        method: "POST",
        headers: { "x-api-key": SECRET },
        body,
        signal: AbortSignal.timeout(15_000),
      };
      ({ result } = await fetch(`${this.#url}/${method}`, init).then((each) => each.json()).catch(
        () => ({}),
      ));
      if (result === undefined) this.failedCalls++;
      return result !== undefined;
    }, WAIT_MS);
    return result;
  }
}
