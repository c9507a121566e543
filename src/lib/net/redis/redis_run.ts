/**
 * Tells whether Redis has restarted or failed over, after which it may lack its latest changes. A _run_ is a text that
 * names one Redis process. It is the `run_id` from INFO, which is never called from a script because hosted services
 * forbid that.
 *
 * If INFO is forbidden altogether, a run is `v2:` and the hash of a marker: a random script in the server's script
 * cache. Since version 7, Redis neither stores nor replicates this cache, so no other process has the marker.
 */
import { hex } from "../../bytes.ts";
import { FlotillaError, reasonOf } from "../../errors.ts";
import type { Random } from "../../random.ts";
import type { RedisClient } from "./redis.ts";

const MARKED = "v2:";
export const MARKER_VERSION_MIN = 7;
const MARKER_BYTES = 16;

/**
 * Returns a run of the server, whose major version is `version`. Returns `earlier` if that is still current, because
 * each marker takes memory until Redis restarts. Rejects with `unsupported` if the server offers no way to tell.
 */
export async function currentRun(
  client: RedisClient,
  version: number,
  random: Random,
  earlier?: string,
): Promise<string> {
  const runId = await runIdOf(client);
  if (runId !== undefined) return runId;
  if (version < MARKER_VERSION_MIN) {
    throw new FlotillaError(
      "unsupported",
      "cannot tell when this Redis restarts: allow the command INFO, or use Redis 7 or newer",
    );
  }
  if (earlier !== undefined && await isCurrentRun(client, earlier)) return earlier;
  return MARKED + await leaveMarker(client, random);
}

/** Resolves with the hash of a new marker. */
export function leaveMarker(client: RedisClient, random: Random): Promise<string> {
  return client.scriptLoad(`return "flotilla ${hex(random.bytes(MARKER_BYTES))}"`);
}

export async function hasMarker(client: RedisClient, hash: string): Promise<boolean> {
  return (await client.scriptExists(hash))[0] === 1;
}

/** Whether the server is the process that `run` names. Sends one command, before it first waits. */
export async function isCurrentRun(client: RedisClient, run: string): Promise<boolean> {
  if (!run.startsWith(MARKED)) return await runIdOf(client) === run;
  return await hasMarker(client, run.slice(MARKED.length));
}

/** Returns undefined if the server does not tell its `run_id`. */
async function runIdOf(client: RedisClient): Promise<string | undefined> {
  try {
    return /^run_id:(\w+)/m.exec(String(await client.sendCommand(["INFO", "server"])))?.[1];
  } catch (thrown) {
    if (/^NOPERM|^ERR .*(unknown command|not allowed|no permission)/i.test(reasonOf(thrown))) {
      return undefined;
    }
    throw thrown;
  }
}
