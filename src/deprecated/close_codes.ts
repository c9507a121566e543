import { CLOSE as CURRENT } from "../net/close_codes.ts";

/** The WebSocket close codes that the library sends. */
export const CLOSE: typeof CURRENT & {
  /** @deprecated Use `CLOSE.unfinished`. */
  readonly flooding: typeof CURRENT.unfinished;
} = { ...CURRENT, flooding: CURRENT.unfinished };
