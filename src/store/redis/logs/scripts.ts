import type { LogScripts } from "../calls/log_scripts.ts";
import { Appends, isShort } from "./appends.ts";
import { SCRIPT } from "./script.ts";

export const LOG_SCRIPTS: LogScripts = { full: SCRIPT, short: (options) => new Appends(options), isShort };
