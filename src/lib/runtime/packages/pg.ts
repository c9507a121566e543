/** Loads pg, which only `flotilla serve --outbox` needs. Applications pass their own pool. */
import { orFromNpm } from "./npm_package.ts";

/** Older versions of pg have only a default export. */
type PgModule = Pick<typeof import("pg"), "default">;

/** Rejects with `unsupported` if pg is not installed. */
export async function loadPg(): Promise<PgModule["default"]> {
  try {
    return (await import("pg")).default;
  } catch (thrown) {
    return (await orFromNpm<PgModule>("pg@^8.11.0")(thrown)).default;
  }
}
