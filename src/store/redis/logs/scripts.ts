import type { LogScripts } from "../calls/log_scripts.ts";
import { Appends } from "./appends.ts";
import { APPEND_SCRIPT, SCRIPT } from "./script.ts";

export const LOG_SCRIPTS: LogScripts = {
  full: SCRIPT,
  append: APPEND_SCRIPT,
  shortCalls: (options) => new Appends(options),
};
