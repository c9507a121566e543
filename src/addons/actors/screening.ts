import { isPromise } from "../../lib/is_promise.ts";
import type { Events } from "../events/contract.ts";
import { busyReply } from "./answers.ts";
import { checkCall, type CheckedCall, refusedCall, type Table } from "./calls.ts";
import { FIRST_VERSION } from "./kind.ts";
import type { Data } from "./peers.ts";

/** Whether an actor goes to a node with a higher version of its class: there is `none`, or a `job` keeps it here. */
export type Upgrade = "none" | "job" | "leaving";

/** With `isUrgent`, the nodes are asked again even if none has just had a later class. */
type Upgrading = (isUrgent: boolean) => Upgrade | Promise<Upgrade>;

/** Checks each typed call, and keeps it from a class that is too old for it while a later one is ready. */
export class Screening {
  /** The statics of the actor's class, once that is known. */
  events: Events | undefined;
  version: number = FIRST_VERSION;
  readonly #key: string;
  readonly #upgrade: Upgrading;

  constructor(key: string, upgrade: Upgrading) {
    this.#key = key;
    this.#upgrade = upgrade;
  }

  /**
   * Returns null if the call must go to the next host. `callersVersion` is that of the class on the node through which it
   * has come.
   */
  screen(
    table: Table,
    request: Data,
    callersVersion: number = FIRST_VERSION,
  ): CheckedCall | null | Promise<CheckedCall | null> {
    const checked = checkCall(this.#key, this.events, table, request);
    const isFromLater = callersVersion > this.version;
    return isPromise(checked)
      ? checked.then((call) => this.#decide(call, isFromLater))
      : this.#decide(checked, isFromLater);
  }

  #decide(call: CheckedCall, isFromLater: boolean): CheckedCall | null | Promise<CheckedCall | null> {
    if (!call.isStrange && !isFromLater) return call;
    // A later class exists, and this one would misread the call, whether or not a node can take the actor now.
    const needsLater = call.isStrange && isFromLater;
    const after = (upgrade: Upgrade): CheckedCall | null => {
      if (upgrade === "leaving") return null;
      return upgrade === "job" || needsLater ? refusedCall(busyReply(this.#key)) : call;
    };
    const upgrade = this.#upgrade(needsLater);
    return typeof upgrade === "string" ? after(upgrade) : upgrade.then(after);
  }
}
