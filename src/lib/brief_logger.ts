import type { Clock } from "./clock.ts";
import { type LogFields, type Logger, silentLogger } from "./logger.ts";

/** The maximum number of lines with the same message logged per period. */
const LINES_MAX = 10;
const PERIOD_MS = 60_000;

/** Counts the log lines that have the same message. */
interface Lines {
  /** The start of the current rate-limit period. */
  from: number;
  logged: number;
  /** The number of lines suppressed since the last logged line. */
  leftOut: number;
}

/**
 * Keeps attackers from flooding the log. Logs at most 10 warnings, errors or debug lines with the same
 * message in a minute, even if their fields differ. The next line that is logged says in `leftOut` how many
 * were left out. Info lines are not limited, so never use `info` for events that an attacker can cause.
 */
export function briefLogger(logger: Logger, clock: Pick<Clock, "now">): Logger {
  if (logger === silentLogger || logger instanceof BriefLogger) return logger;
  return new BriefLogger(logger, clock);
}

class BriefLogger implements Logger {
  readonly #logger: Logger;
  readonly #clock: Pick<Clock, "now">;
  /**
   * The line counters, keyed by log message. This map stays small, because the messages are constants in the
   * source code.
   */
  readonly #lines = new Map<string, Lines>();

  constructor(logger: Logger, clock: Pick<Clock, "now">) {
    this.#logger = logger;
    this.#clock = clock;
  }

  debug(message: string, fields?: LogFields): void {
    this.#log("debug", message, fields);
  }

  info(message: string, fields?: LogFields): void {
    this.#logger.info(message, fields);
  }

  warn(message: string, fields?: LogFields): void {
    this.#log("warn", message, fields);
  }

  error(message: string, fields?: LogFields): void {
    this.#log("error", message, fields);
  }

  #log(level: "debug" | "warn" | "error", message: string, fields: LogFields | undefined): void {
    const now = this.#clock.now();
    let lines = this.#lines.get(message);
    if (lines === undefined) this.#lines.set(message, lines = { from: now, logged: 0, leftOut: 0 });
    if (now - lines.from >= PERIOD_MS) {
      lines.from = now;
      lines.logged = 0;
    }
    if (lines.logged >= LINES_MAX) return void lines.leftOut++;
    lines.logged++;
    const { leftOut } = lines;
    lines.leftOut = 0;
    this.#logger[level](message, leftOut === 0 ? fields : { ...fields, leftOut });
  }
}
