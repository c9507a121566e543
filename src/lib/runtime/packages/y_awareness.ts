/** Loads the part of y-protocols that encodes cursors. Hocuspocus needs that package, too. */
import { orFromNpm } from "./npm_package.ts";

type Protocol = typeof import("y-protocols/awareness");

export const awarenessProtocol: Protocol = await import("y-protocols/awareness").catch(
  orFromNpm<Protocol>("y-protocols@^1.0.6/awareness"),
);
