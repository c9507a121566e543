/**
 * Receives log lines. `fields` has no nested objects and contains neither secrets nor payloads. The methods must not
 * throw or return a promise that rejects, because Flotilla does not catch their errors.
 */
export interface Logger {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
}

export type LogFields = Readonly<Record<string, string | number | boolean | null | undefined>>;

/** Writes warnings and errors to the console, each with its fields as JSON. The default logger. */
export const consoleLogger: Logger = {
  debug() {},
  info() {},
  warn: (message, fields) => console.warn(lineOf(message, fields)),
  error: (message, fields) => console.error(lineOf(message, fields)),
};

/**
 * Returns a log line with the fields as JSON. JSON escapes line breaks and control characters, which
 * attackers could use to forge log lines.
 */
function lineOf(message: string, { stack, ...fields }: LogFields = {}): string {
  const details = Object.keys(fields).length === 0 ? "" : ` ${JSON.stringify(fields)}`;
  return `flotilla: ${message}${details}${typeof stack === "string" ? indented(stack) : ""}`;
}

/** Indents each line and replaces control characters, because an error's message may contain a client's text. */
function indented(stack: string): string {
  return `\n${stack}`.replace(/\p{Cc}/gu, (control) => control === "\n" ? "\n  " : "?");
}

/** Discards all log lines. */
export const silentLogger: Logger = {
  debug() {},
  info() {},
  warn() {},
  error() {},
};
