import { hasCode, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Session } from "../../peers/link/contract.ts";
import type { StateMachine, StateMachineDraft } from "../state_machine.ts";

/** Gets the draft, or undefined if there is none. Returns whether it has installed the draft. */
type Taker = (draft: StateMachineDraft | undefined) => boolean;

/** Fetches the state machine that belongs to a snapshot or a welcome. Only one fetch runs at a time. */
export class StateMachineFetch {
  readonly #logger: Logger;
  readonly #storageFailed: (thrown: unknown) => void;
  #taker: Taker | undefined;

  constructor(logger: Logger, storageFailed: (thrown: unknown) => void) {
    this.#logger = logger;
    this.#storageFailed = storageFailed;
  }

  get isRunning(): boolean {
    return this.#taker !== undefined;
  }

  /** If a fetch is running, `taker` gets its result instead, so that a change of the leader does not waste it. */
  start(stateMachine: StateMachine, from: Session, taker: Taker): void {
    const earlier = this.#taker;
    this.#taker = taker;
    if (earlier !== undefined) return void earlier(undefined);
    stateMachine.fetch(from).then((draft) => this.#end(draft), (thrown: unknown) => {
      this.#logger.warn("could not copy the logs of a peer; will try again", {
        peer: from.nodeId,
        reason: reasonOf(thrown),
      });
      this.#end(undefined);
      if (hasCode(thrown, "storage-failed")) this.#storageFailed(thrown);
    }).catch(this.#storageFailed);
  }

  #end(draft: StateMachineDraft | undefined): void {
    const taker = this.#taker;
    this.#taker = undefined;
    if (taker?.(draft?.isValid === true ? draft : undefined) !== true) draft?.discard();
  }
}
