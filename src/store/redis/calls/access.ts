/** How the parts that keep data in Redis share its connections, its order of calls and its generations. */
import type { Clock } from "../../../lib/clock.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import type { Links, Session } from "../../../peers/link/contract.ts";
import type { Step } from "./step.ts";

export interface Subscription<Message = string> {
  readonly channel: string;
  /** The prefix of the channel's bucket. */
  readonly prefix: string;
  /** Called after each subscription. Messages before it may have been missed. */
  subscribed(): void;
  received(message: Message): void;
}

/** A group of keys in one hash slot, with a script of its own. */
export interface Space {
  /** How all its keys and channels begin. Has a hash tag. */
  readonly prefix: string;
  /** The script gets these keys, each after the prefix, as `OWN[1]` and so on. */
  readonly keys: readonly string[];
  /**
   * Lua that defines `steps.KIND(step)` for the `kind` in each step's fields. No answer may be nil or false. It can use
   * `now`, `whole()`, `isOutOfMemory`, `call.generation` and `call.publish`. The bytes of a step follow `step.at` in
   * `newBytes`, and what it adds to `readParts` and counts in `readBytes` comes back through `Reply.take()`. The keys
   * `stamp` and `boundaries:1` are taken.
   */
  readonly lua: string;
  /** Whether a write with these `Step.fields` and this result waits for the replicas. Default: none does. */
  readonly isReplicated?: (fields: object, result: unknown) => boolean;
}

/** Runs steps in the order of the calls. Rejects like the calls of `LogStore`. */
export type RunStep = <Result>(step: Step<Result>) => Promise<Result>;

export interface RedisAccess {
  open(space: Space): RunStep;
  subscribe(subscription: Subscription): Unsubscribe;
}

/** What `Redis` needs of its node. It is here, because the package's types must not reach those of node-redis. */
export interface PeerLinksContext {
  readonly links: Pick<Links, "incarnation" | "greeting" | "register" | "sessions">;
  readonly clock: Clock;
  readonly isGuest: boolean;
  /** How long a loss check waits for the report of a silent node, in ms. */
  readonly timeoutMs: number;
  /** Whether a peer has a Redis for its logs, whatever its release. */
  usesRedis(session: Session): boolean;
}
