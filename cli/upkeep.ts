/** The commands that look after actors and documents. */
import process from "node:process";
import { text } from "node:stream/consumers";
import type {
  ActorContent,
  DocumentContent,
  DocumentPage,
  WholeActorPage,
} from "../src/node/observe/contract.ts";
import { ERASING_A_DOCUMENT } from "../src/node/observe/erased.ts";
import { documentPath } from "../src/node/observe/paths.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { type Api, part } from "./api.ts";
import { confirm, report, say, table } from "./terminal.ts";

const PAGE_MAX = 1_000;

interface Options {
  readonly json?: boolean;
  readonly yes?: boolean;
}

interface ListOptions extends Options {
  readonly limit: number;
}

/** Resolves with the first items of a list in pages. */
async function itemsOf<Page extends { readonly next: string | null }, Item>(
  { limit, json }: ListOptions,
  load: (query: { after: string; limit: number }) => Promise<Page>,
  itemsIn: (page: Page) => readonly Item[],
): Promise<Item[]> {
  const found: Item[] = [];
  let after: string | null = "";
  while (after !== null && found.length < limit) {
    const page = await load({ after, limit: Math.min(limit - found.length, PAGE_MAX) });
    found.push(...itemsIn(page));
    after = page.next;
  }
  if (after !== null && !json) console.error("There are more; raise --limit.");
  return found;
}

/** There may be more lines than a call can have arguments. */
async function print(options: Options, value: unknown, lines: readonly string[]): Promise<void> {
  if (options.json) return await report(options, value);
  for (const line of lines) await say(line);
}

function indented(value: unknown): string[] {
  return JSON.stringify(value, null, 2).split("\n");
}

export async function actors(api: Api, prefix: string | undefined, options: ListOptions): Promise<void> {
  const found = await itemsOf(
    options,
    (query) => api.json<WholeActorPage>("/api/actors", { query: { ...query, prefix, sleeping: "true" } }),
    (page) => page.actors,
  );
  const rows = found.map((
    { name, nodeId, connections, bytes, version },
  ) => [name, nodeId ?? "(sleeps)", connections, bytesText(bytes), version]);
  await print(options, found, table(["ACTOR", "HOST", "CONNECTIONS", "SIZE", "VERSION"], rows));
}

export async function actor(api: Api, name: string, options: Options): Promise<void> {
  const content = await api.json<ActorContent>(`/api/actors/${part(name)}`, { isLong: true });
  await print(options, content, indented(content));
}

export async function repairActor(
  api: Api,
  name: string,
  changes: string | undefined,
  options: Options,
): Promise<void> {
  const path = `/api/actors/${part(name)}/repair`;
  const body = changes ?? await text(process.stdin);
  const answer = await api.json(path, { method: "POST", type: "application/json", body, isLong: true });
  await report(options, answer, `Repaired ${name}.`);
}

export async function eraseActor(api: Api, name: string, options: Options): Promise<void> {
  await confirm(options, `This erases the actor ${name} for good, and closes its clients.`, "Go on?");
  const answer = await api.json(`/api/actors/${part(name)}`, { method: "DELETE", isLong: true });
  await report(options, answer, `Erased ${name}.`);
}

export async function documents(api: Api, prefix: string | undefined, options: ListOptions): Promise<void> {
  const found = await itemsOf(
    options,
    (query) => api.json<DocumentPage>("/api/documents", { query: { ...query, prefix } }),
    (page) => page.documents,
  );
  const rows = found.map(({ name, isOpen, bytes }) => [name, isOpen ? "open" : "closed", bytesText(bytes)]);
  await print(options, found, table(["DOCUMENT", "STATE", "SIZE"], rows));
}

export async function document(api: Api, name: string, options: Options): Promise<void> {
  const answer = await api.json<DocumentContent>(`/api/${documentPath(name)}`, { isLong: true });
  await print(options, answer, indented(answer.content));
}

export async function eraseDocument(api: Api, name: string, options: Options): Promise<void> {
  await confirm(options, `This erases the document ${name} for good. ${ERASING_A_DOCUMENT}`, "Go on?");
  const answer = await api.json(`/api/${documentPath(name)}`, { method: "DELETE", isLong: true });
  await report(options, answer, `Erased ${name}. ${ERASING_A_DOCUMENT}`);
}
