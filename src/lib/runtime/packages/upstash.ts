/** Loads the optional dependency @upstash/redis (Redis over HTTP). */
import { orFromNpm } from "./npm_package.ts";

export type UpstashModule = typeof import("@upstash/redis");

/** Loads @upstash/redis. Rejects with `unsupported` if it is not installed. */
export async function loadUpstash(): Promise<UpstashModule> {
  try {
    return await import("@upstash/redis");
  } catch (thrown) {
    return await orFromNpm<UpstashModule>("@upstash/redis@^1.39.0")(thrown);
  }
}
