/**
 * Counts all bytes that wait in this process for or from clients, under named accounts. By default, the limits of one
 * node and its listener add up to three quarters of the memory that the process may use. Actors and
 * documents take another eighth each.
 */
import { ByteBudget } from "../byte_budget.ts";
import { memoryBytes } from "../runtime/memory.ts";

const MIB = 1_048_576;

export interface AccountTerms {
  /** The default limit is the memory divided by `part`, but at most `bytesMax`. */
  readonly part: number;
  readonly bytesMax: number;
  readonly holds: string;
  /** How load is shed when the account is full. */
  readonly beyond: string;
}

export type AccountName =
  | "outboxes"
  | "streams"
  | "unhandled"
  | "requests"
  | "backlog"
  | "unfinished"
  | "departed"
  | "listeners"
  | "node-requests"
  | "replies"
  | "presence"
  | "rights"
  | "lists"
  | "actors"
  | "documents";

export const ACCOUNTS: Readonly<Record<AccountName, AccountTerms>> = {
  outboxes: {
    part: 8,
    bytesMax: 512 * MIB,
    holds: "messages that wait for clients",
    beyond:
      "waiting publications give way, and then the slowest clients are closed; if none is slow, messages get `backpressure` and new clients 503",
  },
  streams: {
    part: 8,
    bytesMax: 512 * MIB,
    holds: "streams that wait for clients",
    beyond: "the slowest streams end; if none is slow, new streams get `backpressure`",
  },
  unhandled: {
    part: 8,
    bytesMax: 512 * MIB,
    holds: "messages of clients whose handlers have not finished",
    beyond: "busy clients are not read from half of it on, and then closed with 1008",
  },
  requests: {
    part: 8,
    bytesMax: 512 * MIB,
    holds: "channel requests of clients that wait for an answer",
    beyond: "the clients with the most requests are refused first; the SDK subscribes again later",
  },
  backlog: {
    part: 16,
    bytesMax: 128 * MIB,
    holds: "messages of clients that wait for a later turn",
    beyond:
      "messages are handled at once; if too many handlers are pending, bursting clients are closed with 1008",
  },
  unfinished: {
    part: 16,
    bytesMax: 128 * MIB,
    holds: "messages of clients that have arrived in part",
    beyond: "the client with the oldest one is closed with 1008",
  },
  departed: {
    part: 32,
    bytesMax: 256 * MIB,
    holds: "disconnected members during `leaveDelayMs`",
    beyond: "further members leave at once",
  },
  listeners: {
    part: 64,
    bytesMax: 64 * MIB,
    holds: "publications that wait for the application's listeners",
    beyond: "the listeners of the busiest channel miss them, and `publish` reports `unknown`",
  },
  "node-requests": {
    part: 64,
    bytesMax: 64 * MIB,
    holds: "requests of nodes that wait for their handler",
    beyond: "the busiest caller gets `backpressure`",
  },
  replies: {
    part: 64,
    bytesMax: 32 * MIB,
    holds: "replies that are kept for clients that repeat a request",
    beyond: "the oldest are forgotten, and repeating their requests fails with `node-lost`",
  },
  presence: {
    part: 64,
    bytesMax: 128 * MIB,
    holds: "`join` and `leave` events that wait for clients",
    beyond: "the clients that are furthest behind skip them, and get `subscribed` to load the list again",
  },
  rights: {
    part: 64,
    bytesMax: 128 * MIB,
    holds: "cached answers of `authorize`",
    beyond: "`authorize` is asked again",
  },
  lists: {
    part: 64,
    bytesMax: 128 * MIB,
    holds: "member lists that callers of the HTTP API are reading",
    beyond: "further callers get 503",
  },
  actors: {
    part: 8,
    bytesMax: 1_024 * MIB,
    holds: "the storage of running actors, and messages that wait for their handlers or commits",
    beyond:
      "from three quarters of it on, the largest actors and users get `memory-limit`; other nodes host further actors",
  },
  documents: {
    part: 8,
    bytesMax: 1_024 * MIB,
    holds: "the estimated heap of open documents, with their cursors",
    beyond: "from three quarters of it on, the users who hold the most get `memory-limit`",
  },
};

/** The open accounts. A node or listener that is no longer used takes its accounts with it. */
const accounts = new Set<
  { readonly name: AccountName; readonly account: WeakRef<Pick<ByteBudget, "used" | "bytesMax">> }
>();

/** Returns the default limit of an account, in a process that may use `totalBytes` of memory. */
export function defaultBytes(name: AccountName, totalBytes: number = memoryBytes()): number {
  const { part, bytesMax } = ACCOUNTS[name];
  return Math.min(Math.floor(totalBytes / part), bytesMax);
}

export function openAccount(name: AccountName, bytesMax: number = defaultBytes(name)): ByteBudget {
  return entered(name, new ByteBudget(bytesMax));
}

/** Enters something that counts its own bytes in the ledger, and returns it. */
export function entered<Account extends Pick<ByteBudget, "used" | "bytesMax">>(
  name: AccountName,
  account: Account,
): Account {
  for (const entry of accounts) if (entry.account.deref() === undefined) accounts.delete(entry);
  accounts.add({ name, account: new WeakRef(account) });
  return account;
}

/** Returns how many bytes each account of this process holds now. */
export function balances(): Record<AccountName, number> {
  const used = Object.fromEntries(Object.keys(ACCOUNTS).map((name) => [name, 0])) as Record<
    AccountName,
    number
  >;
  for (const { name, account } of accounts) used[name] += account.deref()?.used ?? 0;
  return used;
}

/** Returns the sum of the limits of each account that is open. */
export function accountLimits(): Partial<Record<AccountName, number>> {
  const limits: Partial<Record<AccountName, number>> = {};
  for (const { name, account } of accounts) {
    limits[name] = (limits[name] ?? 0) + (account.deref()?.bytesMax ?? 0);
  }
  return limits;
}
