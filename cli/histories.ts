/** The commands `histories`, `history`, `delete-message`, `clear-history` and `erase-user`. */
import type { Erased, EraseProgress, HistorySummary } from "../mod.ts";
import type { MessageInfo } from "../src/protocol/values.ts";
import { linesOf } from "../src/lib/codec/json_lines.ts";
import { erasedLines, WHAT_STAYS } from "../src/node/observe/erased.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { type Api, part } from "./api.ts";
import { ProgressBar } from "./progress.ts";
import { confirm, EXIT, Failure, report, say, table } from "./terminal.ts";

const PAGE_MAX = 1_000;

interface Options {
  readonly json?: boolean;
  readonly yes?: boolean;
  readonly user?: boolean;
}

const pathOf = (name: string, { user }: Options): string =>
  `/api/${user ? "users" : "channels"}/${part(name)}/history`;

export async function histories(
  api: Api,
  prefix: string | undefined,
  options: Options & { largest?: boolean; limit: number },
): Promise<void> {
  const found: HistorySummary[] = [], order = options.largest ? "bytes" : "name";
  let after: string | null | undefined;
  while (after !== null && found.length < options.limit) {
    const query = { prefix, order, after, limit: Math.min(options.limit - found.length, PAGE_MAX) };
    const page = await api.json<{ histories: HistorySummary[]; next: string | null }>("/api/histories", {
      query,
      isLong: true,
    });
    found.push(...page.histories);
    after = page.next;
  }
  const rows = found.map((
    { kind, name, entries, bytes, writtenAt },
  ) => [kind, name, entries, bytesText(bytes), new Date(writtenAt).toISOString()]);
  // There may be more lines than a call can have arguments.
  if (options.json) await report(options, found);
  else for (const line of table(["KIND", "NAME", "MESSAGES", "SIZE", "LAST WRITE"], rows)) await say(line);
  if (after && !options.json) console.error("There are more; raise --limit.");
}

export async function history(
  api: Api,
  name: string,
  options: Options & { last?: number; before?: string },
): Promise<void> {
  const { messages } = await api.json<{ messages: (MessageInfo & { text?: string; base64?: string })[] }>(
    pathOf(name, options),
    { query: { last: options.last, before: options.before } },
  );
  const rows = messages.map((
    { offset, time, userId, text, base64 },
  ) => [offset, time && new Date(time).toISOString(), userId, text ?? `base64:${base64}`]);
  await report(options, messages, ...table(["OFFSET", "TIME", "USER", "MESSAGE"], rows));
}

export async function deleteMessage(api: Api, name: string, offset: string, options: Options): Promise<void> {
  const erased = await api.json<Erased>(`${pathOf(name, options)}/${part(offset.trim())}`, {
    method: "DELETE",
  });
  await report(options, erased, ...erasedLines(erased));
}

export async function clearHistory(api: Api, name: string, options: Options): Promise<void> {
  await confirm(
    options,
    `This erases the ${options.user ? "inbox" : "history"} of ${name} for good.`,
    "Go on?",
  );
  const erased = await api.json<Erased>(pathOf(name, options), { method: "DELETE" });
  await report(options, erased, ...erasedLines(erased));
}

export async function eraseUser(api: Api, id: string, options: Options): Promise<void> {
  await confirm(
    options,
    `This erases the inbox of ${id}, and this user's messages and waiting events, for good.`,
    "Go on?",
  );
  const headers = { accept: "application/x-ndjson" }, bar = new ProgressBar();
  const response = await api.fetch(`/api/users/${part(id)}/erase`, { method: "POST", headers, isLong: true });
  let line: { progress?: EraseProgress; result?: Erased; error?: { message: string } } = {};
  for await (line of linesOf<typeof line>(response)) {
    if (line.progress === undefined) break;
    const { histories, totalHistories, messages } = line.progress;
    bar.show(histories, totalHistories, `${histories} of ${totalHistories} histories, ${messages} messages`);
  }
  bar.end();
  if (line.result !== undefined) {
    return await report(options, line.result, ...erasedLines(line.result), WHAT_STAYS);
  }
  if (line.error !== undefined) throw new Failure(EXIT.failed, line.error.message);
  throw new Failure(EXIT.unreachable, "The connection was lost before the end. Repeat the command.");
}
