/**
 * Returns a function that tests whether a name matches `pattern`, in which `*` stands for any text.
 *
 * Does not use a regular expression: with four wildcards, a channel name chosen by a client could make the
 * expression backtrack for seconds.
 */
export function matcherOf(pattern: string): (name: string) => boolean {
  const [prefix = "", ...middle] = pattern.split("*");
  const suffix = middle.pop();
  if (suffix === undefined) return (name) => name === pattern;
  return (name) => {
    if (!name.startsWith(prefix) || !name.endsWith(suffix)) return false;
    let end = prefix.length;
    for (const part of middle) {
      const start = name.indexOf(part, end);
      if (start === -1) return false;
      end = start + part.length;
    }
    return end <= name.length - suffix.length;
  };
}
