/**
 * The child process that storage.mixed.test.ts starts. It opens the storage in FOLDER and runs one action:
 * - `write FOLDER FIRST` makes the changes of histories.ts, beginning with number FIRST, until a change
 *   fails. It prints the number of each change.
 * - `read FOLDER` prints a hash of the content.
 * - `reset FOLDER` resets the storage.
 * - `hold FOLDER` opens the storage and waits until the process is killed.
 */
import { writeSync } from "node:fs";
import process from "node:process";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { openIn } from "./folders.ts";
import { change, CLUSTER, digestOf } from "./histories.ts";

/**
 * Prints a line immediately. `console` may buffer lines, and they would be lost when the process is killed.
 */
function say(line: string): void {
  writeSync(1, `${line}\n`);
}

const [action = "", dataDir = "", first = "1"] = process.argv.slice(2);
try {
  const storage = await openIn(dataDir);
  if (storage.clusterId === undefined) storage.begin(CLUSTER, undefined);
  say(`opened ${storage.raftId}`);
  if (action === "write") {
    for (let number = Number(first);; number++) {
      change(storage, number);
      say(`kept ${number}`);
    }
  } else if (action === "read") {
    say(`holds ${await digestOf(storage)}`);
    storage.close();
  } else if (action === "reset") {
    storage.reset();
    storage.close();
    say("reset");
  } else {
    // The timer holds a reference to the storage, so that garbage collection cannot close it.
    setInterval(() => storage.lastIndex(), 1_000);
  }
} catch (thrown) {
  if (!(thrown instanceof FlotillaError)) throw thrown;
  say(`failed ${thrown.code} ${thrown.message}`);
}
