/** The commands `channels` and `close`. */
import type { Member } from "../mod.ts";
import { type Api, part } from "./api.ts";
import { EXIT, Failure, report, say, table } from "./terminal.ts";

const PAGE_MAX = 1_000;

interface Listed {
  readonly name: string;
  readonly members: number;
}

export async function channels(
  api: Api,
  prefix: string | undefined,
  options: { json?: boolean; members?: boolean; limit: number },
): Promise<void> {
  if (options.members) return await members(api, prefix, options);
  const found: Listed[] = [];
  let after: string | null | undefined;
  while (after !== null && found.length < options.limit) {
    const query = { prefix, after, limit: Math.min(options.limit - found.length, PAGE_MAX) };
    const page = await api.json<{ channels: Listed[]; next: string | null }>("/api/channels", { query });
    found.push(...page.channels);
    after = page.next;
  }
  const rows = found.map(({ name, members }) => [name, members]);
  await list(options, found, table(["CHANNEL", "MEMBERS"], rows), Boolean(after));
}

async function members(
  api: Api,
  name: string | undefined,
  options: { json?: boolean; limit: number },
): Promise<void> {
  if (name === undefined) throw new Failure(EXIT.usage, "--members needs the name of a channel.");
  const all = (await api.json<{ members: Member[] }>(`/api/channels/${part(name)}`)).members;
  const found = all.slice(0, options.limit);
  const rows = found.map((
    { connectionId, userId, nodeId, joinedAt, info },
  ) => [
    connectionId,
    userId,
    nodeId,
    new Date(joinedAt).toISOString(),
    info === null ? null : JSON.stringify(info),
  ]);
  await list(
    options,
    found,
    table(["CONNECTION", "USER", "NODE", "SINCE", "INFO"], rows),
    all.length > found.length,
  );
}

async function list(
  options: { json?: boolean },
  found: unknown,
  lines: string[],
  hasMore: boolean,
): Promise<void> {
  if (options.json) return await report(options, found);
  // There may be more lines than a call can have arguments.
  for (const line of lines) await say(line);
  if (hasMore) console.error("There are more; raise --limit.");
}

export function notReached(unknown: number): string {
  return unknown === 1 ? "1 node was not reached" : `${unknown} nodes were not reached`;
}

export async function close(
  api: Api,
  id: string,
  options: { json?: boolean; user?: boolean; code?: number; reason?: string },
): Promise<void> {
  const answer = await api.json<{ closed: boolean | number; unknown?: number }>(
    `/api/${options.user ? "users" : "connections"}/${part(id)}`,
    { method: "DELETE", query: { code: options.code, reason: options.reason } },
  );
  const count = Number(answer.closed);
  const rest = answer.unknown
    ? ` ${notReached(answer.unknown)}. A node closes the rest when it returns.`
    : "";
  await report(options, answer, `Closed ${count} connection${count === 1 ? "" : "s"}.${rest}`);
}

export async function reauthorize(api: Api, userId: string, options: { json?: boolean }): Promise<void> {
  const answer = await api.json<{ asked: number; unknown: number }>(
    `/api/users/${part(userId)}/reauthorize`,
    {
      method: "POST",
      isLong: true,
    },
  );
  const { asked, unknown } = answer;
  const rest = unknown > 0 ? ` ${notReached(unknown)}. A node asks for the rest when it returns.` : "";
  await report(options, answer, `Asked again for ${asked} connection${asked === 1 ? "" : "s"}.${rest}`);
}
