/** Who this tab is, and what the parts of the page share. */
const { searchParams } = new URL(location.href);
const user = sessionStorage["user"] ??= crypto.randomUUID();

export const userId: string = user;
export const name: string | undefined = searchParams.get("name")?.trim();
export const tableName: string | undefined = searchParams.get("table")?.trim();
/** The stores connect to their actors beside this URL, and with its query. */
export const connection = { url: `/ws?${new URLSearchParams({ user, name: name ?? "" })}` };

export function find<Found extends HTMLElement>(selector: string): Found {
  return document.querySelector<Found>(selector)!;
}

export function linkTo(table?: string): string {
  return `?${new URLSearchParams({ name: name ?? "", ...table && { table } })}`;
}
