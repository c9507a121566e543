/** Streams of text that are kept in logs, as `createResumableStreamContext()` needs them. */
import type { Cluster } from "../../node/contract.ts";
import type { LogInfo } from "../../store/log/contract.ts";

export interface KeptTexts {
  /** Resolves with undefined if there is no such log. */
  state(name: string): Promise<LogInfo["state"] | undefined>;
  /** Resolves with the writing end for the one caller that has created the log. The log fails if that caller dies. */
  create(name: string): Promise<WritableStream<string> | undefined>;
  delete(name: string): Promise<unknown>;
  /** Yields all the text, as it is written. Throws `producer-failed` at the end of a failed log. */
  read(name: string, signal: AbortSignal): AsyncIterableIterator<string>;
}

export function textsIn(cluster: Pick<Cluster, "log">, ttlMs: number): KeptTexts {
  return {
    state: async (name) => (await cluster.log(name).info())?.state,
    create: async (name) =>
      await cluster.log(name).create({ ttlMs }) ? cluster.log(name).writable({ ttlMs }) : undefined,
    delete: (name) => cluster.log(name).delete(),
    async *read(name, signal) {
      for await (const { data } of cluster.log(name).read({ signal })) {
        yield typeof data === "string" ? data : new TextDecoder().decode(data);
      }
    },
  };
}
