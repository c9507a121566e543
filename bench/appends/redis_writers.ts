/** Writers that call `XADD` through node-redis. `trial.ts` starts this process as `redis_writers.ts URL`. */
import process from "node:process";
import { createClient } from "redis";
import { timeWriters, type Writers } from "../support/log_loads.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";

const client = await createClient({ url: process.argv[2] ?? "" }).connect();

await serveCommands({}, {
  cpuMs,
  append: (writers: Writers) => timeWriters(writers, (name) => (data) => client.xAdd(name, "*", { data })),
}, () => Promise.resolve(client.destroy()));
