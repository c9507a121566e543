/** A module of its own, so that the hooks do not bring a second copy of the SDK into a page. */
import type { ConnectOptions } from "./contract.ts";

/** The key under which a client has its arguments, so that the hooks can connect to an actor in the same way. */
export const MADE_WITH: unique symbol = Symbol.for("flotilla.madeWith");

export interface MadeWith {
  readonly urls: readonly (string | URL)[];
  readonly options: ConnectOptions;
}
