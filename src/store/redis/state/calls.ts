/** The reads and writes of the application, with their deadlines and signals. */
import type { Clock } from "../../../lib/clock.ts";
import type { FlotillaError } from "../../../lib/errors.ts";
import type { WaitOptions } from "../../../raft/contract.ts";
import { READS_MAX } from "../../../raft/map/reads.ts";
import { Waits } from "../../../raft/map/waits.ts";
import { type Command, encodeEnvelope } from "../../../raft/state/commands.ts";
import { RESULTS_PER_SESSION_MAX } from "../../../raft/state/limits.ts";
import type { Result } from "../../../raft/state/results.ts";
import type { Mirror } from "./mirror.ts";
import { CHANGE, READ, type RemoteState } from "./remote.ts";

export interface CallsContext {
  readonly clock: Clock;
  readonly remote: RemoteState;
  readonly mirror: Mirror;
  timeoutMs(): number;
  /** Why calls must wait; undefined if they need not. */
  obstacle(): string | undefined;
}

export class Calls {
  readonly #context: CallsContext;
  readonly #reads: Waits;
  readonly #writes: Waits;
  /** Each function starts a call that waits for the obstacle to go, oldest first. */
  readonly #held = new Set<() => void>();

  constructor(context: CallsContext) {
    this.#context = context;
    this.#reads = new Waits(`${READ} in Redis`, READS_MAX, context);
    this.#writes = new Waits(`${CHANGE} in Redis`, RESULTS_PER_SESSION_MAX, context);
  }

  async barrier(options: WaitOptions = {}): Promise<void> {
    await this.#call(this.#reads, options, () => this.#context.mirror.update());
  }

  /** Resolves when this node's copy has the change. */
  async run(command: Command, options: WaitOptions = {}): Promise<Result> {
    const { remote, mirror } = this.#context;
    // Refuses the same arguments as Raft does. Any bytes are valid, and need not be copied for that.
    const checked = command.kind === "set" ? { ...command, value: new Uint8Array() } : command;
    encodeEnvelope({ session: 0, sequence: 0, doneBelow: 0, command: checked });
    return await this.write(options, async (): Promise<Result> => {
      const result = await remote.execute(command);
      if (result.kind !== "done" || !("key" in command)) return result;
      mirror.apply({ value: null, ...command, revision: result.revision });
      // The write has happened, even if Redis fails now.
      if (mirror.revision < result.revision) await mirror.update().catch(() => {});
      return result;
    });
  }

  /** Runs `work` as a write. Its argument tells whether the caller still waits. */
  write<Value>(
    options: WaitOptions,
    work: (call: { readonly open: boolean }) => Promise<Value>,
  ): Promise<Value> {
    return this.#call(this.#writes, options, work);
  }

  /** Starts the waiting calls, unless there still is an obstacle. */
  resume(): void {
    if (this.#held.size === 0 || this.#context.obstacle() !== undefined) return;
    for (const start of this.#held) start();
    this.#held.clear();
  }

  stop(): void {
    for (const waits of [this.#reads, this.#writes]) waits.stop("this node has stopped");
  }

  #call<Value>(
    waits: Waits,
    options: WaitOptions,
    work: (call: { readonly open: boolean }) => Promise<Value>,
  ): Promise<Value> {
    const wait = waits.begin<Value>(options), { onEnd } = wait;
    const start = (): void => {
      wait.isUncertain = waits === this.#writes;
      work(wait).then((value) => wait.resolve(value), (error: FlotillaError) => wait.reject(error));
    };
    wait.late = () => {
      const why = this.#context.obstacle() ?? "no answer in time";
      return wait.isUncertain
        ? waits.error("timeout", `${why}; the change may still take effect`)
        : waits.error("unavailable", why);
    };
    if (this.#held.size === 0 && this.#context.obstacle() === undefined) {
      start();
      return wait.promise;
    }
    wait.onEnd = () => {
      onEnd();
      this.#held.delete(start);
    };
    this.#held.add(start);
    this.resume();
    return wait.promise;
  }
}
