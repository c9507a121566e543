/** Cleans values that no shell has read. `docker run --env-file`, for example, keeps quotes and comments. */

export type Warn = (message: string) => void;

/** Quotes around the whole value, around an entry of a list, or around the pattern of a history. */
const QUOTES = /(^\s*|,\s*)(["'])(.*?)\2(?=\s*([,=]|$))/gs;
const COMMENT = /(?<!,\s*)\s+#.*\s*$/;
/** A reference to another variable, a command, or the host name of systemd. */
const REFERENCE = /\$\{\w+.*\}|\$\([\w -]+\)|(^|\/\/)(\$[A-Z_]+|%H)\b/;
const PLACEHOLDER = /^\s*["']?(\$\{\w+.*\}|\$\(.+\)|\$[A-Z][A-Z\d_]*)["']?\s*$/;

/** Whether `value` is only a reference that nothing has replaced. */
export function isPlaceholder(value: string): boolean {
  return PLACEHOLDER.test(value);
}

/**
 * Returns `value` without quotes and without a comment at its end. If `isVerbatim`, only warns of these. Warnings
 * name the flag or variable `source`, and never the value.
 */
export function cleanValue(source: string, value: string, isVerbatim: boolean, warn: Warn): string {
  if (REFERENCE.test(value)) {
    warn(`${source} has a placeholder such as \${NAME} that nothing has replaced: write the value itself`);
  }
  const hasComment = !source.startsWith("--") && !/^\s*(["']).*\1\s*$/s.test(value) && COMMENT.test(value);
  const bare = hasComment ? value.replace(COMMENT, "") : value, clean = bare.replace(QUOTES, "$1$3");
  // A token of two quotes would be easy to guess.
  if (!isVerbatim || clean.trim() === "") return clean;
  const extra = hasComment ? "a comment" : clean !== bare
    ? "quotes"
    // The library warns of whitespace in the other values, or they are trimmed.
    : /jwt/i.test(source) && value.replace(/\r?\n$/, "") !== value.trim()
    ? "a space or a carriage return"
    : undefined;
  if (extra !== undefined) {
    warn(`${source} has ${extra} as part of its value: remove that wherever the value is used`);
  }
  return value;
}
