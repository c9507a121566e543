/** An SDK client that reads a log from its beginning. `main.ts` starts it as `reader.ts URL NAME`. */
import process from "node:process";
import { connect } from "../../src/client/mod.ts";
import { serveCommands } from "../support/worker.ts";

const [url = "", name = ""] = process.argv.slice(2);
const client = await connect(`${url}?id=reader`);
const entries = client.log(name).read({ live: false }).getReader();
let expected = 0;

await serveCommands({}, {
  /** Reads up to the entry before the number `to`. Rejects unless each entry has the next number. */
  async read(to: number): Promise<void> {
    for (; expected < to; expected++) {
      const number = parseInt((await entries.read()).value?.data as string);
      if (number !== expected) throw new Error(`expected entry ${expected}, but got ${number}`);
    }
  },
}, () => Promise.resolve(client.close()));
