/** Starts a node in a folder that has the data of another id. Arguments: the folder, and `listen` for a listener of `fatal`. */
import process from "node:process";
import { createCluster, silentLogger } from "../../mod.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { systemRandom } from "../../src/lib/random.ts";
import { MemoryHub } from "../../transports/memory.ts";

const [dataDir, listens] = process.argv.slice(2);
const nodeAs = (nodeId, more) => createCluster({ nodeId, dataDir, logger: silentLogger, ...more });

const first = nodeAs("a");
await first.start();
await first.state.set("key", "value");
await first.shutdown();

// A node that looks for others starts first, and fails when it has found none.
const transportType = new MemoryHub({ clock: systemClock, random: systemRandom }).transport("b");
const second = nodeAs("b", { dev: true, transportType, bootstrapExpect: 1 });
if (listens) second.on("fatal", () => {});
await second.start();
