import type { Append, Create, LogStore, Written } from "./store.ts";

/**
 * Makes a write without which something could not be erased, even in a full store. It tries the ordinary way first,
 * because the embedded store cannot put both kinds of writes into one batch.
 */
export async function writeToErase(
  store: Pick<LogStore, "write">,
  name: string,
  write: Append | Create,
): Promise<Written> {
  const written = await store.write(name, write);
  return written.outcome === "full" ? await store.write(name, { ...write, makesRoom: true }) : written;
}
