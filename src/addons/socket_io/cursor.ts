/** Where a client stands in the events of a namespace: see journal.ts. */
import { isOffset } from "../../lib/offset.ts";

const CURSOR_CHARACTERS_MAX = 4_096;

export interface Cursor {
  readonly position: string;
  readonly beyond: Map<string, number>;
}

/** Names an event in the whole cluster. */
export interface Stamp {
  readonly server: string;
  readonly sequence: number;
}

export function encodeCursor({ position, beyond }: Cursor): string {
  let text = position;
  for (const [server, sequence] of beyond) text += ` ${server}:${sequence}`;
  return text;
}

/** Returns undefined for any other text. */
export function decodeCursor(text: string): Cursor | undefined {
  const [position, ...parts] = text.length > CURSOR_CHARACTERS_MAX ? [] : text.split(" ");
  if (!isOffset(position) || !parts.every((part) => /^[0-9a-f]{12}:\d{1,15}$/.test(part))) return undefined;
  return { position, beyond: new Map(parts.map((part) => [part.slice(0, 12), Number(part.slice(13))])) };
}
