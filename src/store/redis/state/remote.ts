/** The steps of script.ts, as methods. They run in the order of the calls, and reject like the calls of `LogStore`. */
import type { Bytes } from "../../../lib/bytes.ts";
import { FlotillaError, StoreError } from "../../../lib/errors.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import type { RedisAccess, RunStep, Space } from "../calls/access.ts";
import type { Command } from "../../../raft/state/commands.ts";
import type { Change } from "../../../raft/state/key_values.ts";
import { VALUE_BYTES_MAX } from "../../../raft/state/limits.ts";
import type { Result } from "../../../raft/state/results.ts";
import { ONLY_MAP, stateSpace } from "./script.ts";

export const READ = "read the shared state";
export const CHANGE = "change the shared state";

export interface Head {
  /** Changes when Redis has lost the whole state. */
  readonly id: string;
  /** Changes whenever Redis may have lost writes. */
  readonly era: number;
  readonly revision: number;
  readonly token: number;
  readonly isRestoring: boolean;
}

export interface Page {
  readonly head: Head;
  readonly items: readonly Change[];
}

export interface Bid {
  readonly nodeId: string;
  /** With `keep`, a node renews its lease and accepts a transfer, but does not take a free lease. */
  readonly wish: "claim" | "keep" | "resign";
  readonly ttlMs: number;
  /** The claim counts only in this era. */
  readonly era?: number | undefined;
  /** The nodeId that shall lead next. */
  readonly heir?: string | undefined;
}

export interface Standing {
  readonly head: Head;
  readonly leader?: {
    readonly nodeId: string;
    readonly term: string;
    readonly leftMs: number;
    readonly isOwn: boolean;
  };
  readonly heir?: string;
}

interface Answer {
  readonly kind?: string;
  readonly head?: [id: string, era: string, revision: string, token: string, isRestoring: boolean];
  readonly items?: [revision: string, key: string, length: number][];
}

export class RemoteState {
  /** As of the latest answer. */
  head: Head | undefined;
  /** Called when an answer has changed `head`, or confirmed it. */
  onHead: (head: Head, before: Head | undefined) => void = () => {};
  readonly #access: RedisAccess;
  readonly #space: Space;
  readonly #run: RunStep;
  readonly #caller: string;
  /** Counts the steps. `#headStep` is the one that `head` is from. */
  #steps = 0;
  #headStep = 0;

  /** `caller` identifies this process. */
  constructor(access: RedisAccess, clusterName: string, caller: string) {
    this.#access = access;
    this.#space = stateSpace(clusterName);
    this.#run = access.open(this.#space);
    this.#caller = caller;
  }

  /** Calls `changed` whenever another process may have changed the map or the leader. */
  subscribe(changed: (isOnlyMap: boolean) => void): Unsubscribe {
    const { prefix, keys: [key] } = this.#space;
    const received = (notice: string): void => {
      if (!notice.startsWith(this.#caller)) changed(notice.endsWith(ONLY_MAP));
    };
    const subscribed = (): void => changed(false);
    return this.#access.subscribe({ prefix, channel: prefix + key, subscribed, received });
  }

  async execute(command: Command): Promise<Result> {
    const value = ("value" in command ? command.value : null) ?? undefined, size = value?.byteLength;
    const answer = await this.#step<{ kind: string; revision?: string; token?: string }>(
      { ...command, value: undefined, size },
      CHANGE,
      // The script refuses a larger value by its size alone.
      (size ?? 0) > VALUE_BYTES_MAX ? undefined : value,
    );
    if (answer.kind === "full") {
      const why = "Redis is out of memory; delete keys, logs or histories, or raise its maxmemory";
      throw new FlotillaError("store-full", `cannot ${CHANGE}: ${why}`);
    }
    return { ...answer, revision: Number(answer.revision), token: Number(answer.token) } as Result;
  }

  /** Reads some of the changes that follow the revision `after`. */
  changes(after: number): Promise<Page & { readonly isCompacted?: true }> {
    return this.#step({ kind: "changes", after });
  }

  /** Reads some keys. The first and the last cursor are "0". */
  scan(cursor: string): Promise<Page & { readonly cursor: string }> {
    return this.#step({ kind: "scan", cursor });
  }

  lead(bid: Bid): Promise<Standing> {
    return this.#step({ kind: "lead", ...bid }, "find the leader");
  }

  async #step<Fields>(fields: object, action: string = READ, value?: Uint8Array): Promise<Fields & Page> {
    const { revision: seenRevision = 0, token: seenToken = 0 } = this.head ?? {}, step = ++this.#steps;
    const { head: packed, ...answer } = await this.#run({
      name: undefined,
      action,
      isWrite: action !== READ,
      fields: { ...fields, caller: this.#caller, seenRevision, seenToken },
      entries: value === undefined ? [] : [value],
      bytes: value?.byteLength ?? 0,
      decode: (answer, { take }) => ({
        ...answer as Answer,
        items: ((answer as Answer).items ?? []).map(([revision, key, length]): Change => (
          { revision: Number(revision), key, value: length < 0 ? null : take(length) as Bytes }
        )),
      }),
    });
    if (packed === undefined) {
      const why = "a newer release has stored it; upgrade this node";
      throw new StoreError("unsupported", `cannot use the shared state in Redis: ${why}`, why);
    }
    const [id, era, revision, token, isRestoring] = packed, before = this.head;
    const head = {
      id,
      era: Number(era),
      revision: Number(revision),
      token: Number(token),
      isRestoring,
    };
    // A write that has waited for replicas resolves after later steps.
    if (step > this.#headStep) {
      this.#headStep = step;
      this.onHead(this.head = head, before);
    }
    return { ...answer, head } as Page as Fields & Page;
  }
}
