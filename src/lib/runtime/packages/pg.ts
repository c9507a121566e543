/** Loads pg, which only `flotilla serve --outbox` needs. Applications pass their own pool. */
import { orFromNpm } from "./npm_package.ts";

/** Before version 8.15, pg has only a default export. */
type PgModule = Pick<typeof import("pg"), "default">;

/** Rejects with `unsupported` if pg is not installed. */
export async function loadPg(): Promise<PgModule["default"]> {
  return (await import("pg").catch(orFromNpm<PgModule>("pg@^8.11.0"))).default;
}
