/** What the processes of the survey agree on. */
import { z } from "zod";

export const HOST = "127.0.0.1";
/** The secret of the nodes, the API, the JWTs and the backend. */
export const SECRET = "dGhlIHNlY3JldCBvZiB0aGUgbm9kZXMgaW4gdGhlIHN1cnZleQ==";
export const DAY_MS = 86_400_000;
/** The typed events of channels. */
export const CHAT = { events: { message: z.string() } };

/** A server has a port for each set of hooks, so that no row pays for the hooks of another. */
export type Door = "main" | "jwt" | "typed" | "backend" | "compress" | "documents";

export interface ServerOrder {
  readonly port: number;
  readonly ports: readonly number[];
  readonly redisUrl: string | undefined;
  readonly backendUrl: string;
}

/** Something that a server does by itself. `size` counts bytes or entries. Resolves with whether the result is right. */
export type Call = (name: string, size: number) => Promise<boolean>;

/** Each name gets `times` calls in a row, and all names are served at once. */
export interface Repeat {
  readonly call: string;
  readonly names: readonly string[];
  readonly times: number;
  readonly size: number;
}

export async function repeat(calls: Readonly<Record<string, Call>>, order: Repeat): Promise<void> {
  await Promise.all(order.names.map(async (name) => {
    for (let left = order.times; left > 0; left--) {
      const isRight = await calls[order.call]?.(name, order.size);
      if (!isRight) throw new Error(`${order.call} of ${name} has a wrong result`);
    }
  }));
}

/** The last character lets a reader of a byte stream count the messages. */
export function textOf(bytes: number): string {
  return "!".padStart(bytes, "x");
}

/** Calls `make` with the numbers below `length`, all at once. */
export function several<Item>(length: number, make: (at: number) => Item): Promise<Awaited<Item>[]> {
  return Promise.all(Array.from({ length }, (_, at) => make(at)));
}
