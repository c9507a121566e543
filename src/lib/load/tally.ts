/** What one node counts as it works. Only plain numbers are changed here; src/node/observe turns them into metrics. */
import { Traces } from "./traces.ts";

/** The upper bounds of a histogram's buckets, in ms. */
export const BOUNDS_MS: readonly number[] = [
  0.25,
  0.5,
  1,
  2.5,
  5,
  10,
  25,
  50,
  100,
  250,
  500,
  1_000,
  2_500,
  10_000,
];

/** Clients choose their close codes, so only those of RFC 6455 and of Flotilla are counted apart. */
const OWN_CODES: readonly number[] = [4000, 4001, 4008, 4409];

export class Histogram {
  /** For each bound, and for infinity: how many values lay between it and the one before. */
  readonly counts: number[] = Array(BOUNDS_MS.length + 1).fill(0);
  sumMs = 0;

  add(ms: number): void {
    let at = 0;
    while (ms > (BOUNDS_MS[at] ?? Infinity)) at++;
    (this.counts[at] as number)++;
    this.sumMs += ms;
  }
}

/** Why this node refused a request or closed a client's socket. */
export type RejectionKind =
  | "unauthorized"
  | "origin"
  | "bad-request"
  | "too-large"
  | "slow-consumer"
  | "replaced"
  | "too-many"
  | "unfinished"
  | "vanished"
  | "handler-failed";

export class Tally {
  /** Publications to channels, users and everybody that were made on this node. */
  publications = 0;
  failedPublications = 0;
  /** What clients have sent: messages, requests and publications. Text counts one byte for each character. */
  messagesIn = 0;
  bytesIn = 0;
  opened = 0;
  subscriptions = 0;
  /** The shared documents that are open. */
  documents = 0;
  readonly actors: Record<"running" | "claims" | "fenced" | "lateAlarms", number> = {
    running: 0,
    claims: 0,
    fenced: 0,
    lateAlarms: 0,
  };
  readonly closed: Map<string, number> = new Map();
  readonly recoveries: { recovered: number; gap: number } = { recovered: 0, gap: 0 };
  /** From a call to its outcome. */
  readonly messageMs: Histogram = new Histogram();
  readonly publicationMs: Histogram = new Histogram();
  readonly traces: Traces = new Traces();
  readonly rejected: Record<RejectionKind, number> = {
    "unauthorized": 0,
    "origin": 0,
    "bad-request": 0,
    "too-large": 0,
    "slow-consumer": 0,
    "replaced": 0,
    "too-many": 0,
    "unfinished": 0,
    "vanished": 0,
    "handler-failed": 0,
  };

  countRejection(kind: RejectionKind): void {
    this.rejected[kind]++;
  }

  countClose(code: number): void {
    const label = (code >= 1000 && code <= 1015) || OWN_CODES.includes(code) ? `${code}` : "other";
    this.closed.set(label, (this.closed.get(label) ?? 0) + 1);
  }
}
