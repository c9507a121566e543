/** Starts Debian's `prometheus` on loopback. */
import { startChild } from "./child.ts";
import { freePort } from "./free_port.ts";
import { emptyFolder } from "./getting.ts";

export async function startPrometheus(config) {
  const folder = emptyFolder(), address = `127.0.0.1:${await freePort()}`;
  const child = startChild("prometheus", [
    `--config.file=${folder.write("prometheus.yml", JSON.stringify(config))}`,
    `--storage.tsdb.path=${folder.path}/data`,
    `--web.listen-address=${address}`,
  ]);
  await child.waitFor(/ready to receive/, 60_000);
  return {
    /** Resolves with the value of each series. Rejects if the query is invalid. */
    async query(query) {
      const { data, error } =
        await (await fetch(`http://${address}/api/v1/query?${new URLSearchParams({ query })}`)).json();
      if (error !== undefined) throw new Error(`${query}: ${error}`);
      return data.result.map(({ value }) => Number(value[1]));
    },
    async [Symbol.asyncDispose]() {
      await child.kill();
      await folder[Symbol.asyncDispose]();
    },
  };
}
