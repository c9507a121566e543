/** Reads numbers from the library's source, and formats them. */
import { filesUnder, textOf } from "../../test/support/source.ts";

const SOURCES = filesUnder(["src"], [".ts"]);

/**
 * Returns the number that the first group of `pattern` matches in `src`. It may be a product, and may name other
 * constants. If several files match, `file` must be the end of the right path.
 */
export function numberAt(pattern, file = "") {
  const found = SOURCES.filter((path) => path.endsWith(file) && pattern.test(textOf(path)));
  if (found.length !== 1) {
    throw new Error(
      `${pattern} must match one file src/**${file}, but matches: ${found.join(", ") || "none"}`,
    );
  }
  const factors = pattern.exec(textOf(found[0]))[1].split(" * ");
  const value = factors.map((factor) =>
    /^[A-Z_]+$/.test(factor) ? constant(factor) : +factor.replaceAll("_", "")
  )
    .reduce((product, factor) => product * factor);
  if (Number.isNaN(value)) throw new Error(`${pattern} does not match a number in ${found[0]}`);
  return value;
}

/** Returns the value of a constant, which need not be exported. For `file`, see `numberAt`. */
export function constant(name, file) {
  return numberAt(new RegExp(`^(?:export )?const ${name}(?:: number)? = (.+);$`, "m"), file);
}

export function count(value) {
  return value.toLocaleString("en-US");
}

export function bytes(value) {
  const [unit, size] = [["GiB", 2 ** 30], ["MiB", 2 ** 20], ["MB", 1e6], ["KiB", 2 ** 10], ["KB", 1e3], [
    "bytes",
    1,
  ]]
    .find(([, size]) => value % size === 0);
  return `${count(value / size)} ${unit}`;
}

/** Writes a duration as people say it, such as "a day", "10 minutes" or "1.5 s". */
export function time(ms) {
  for (
    const [one, many, unit] of [["a day", "days", 86_400_000], ["an hour", "hours", 3_600_000], [
      "a minute",
      "minutes",
      60_000,
    ]]
  ) {
    if (ms >= unit && ms % unit === 0) return ms === unit ? one : `${count(ms / unit)} ${many}`;
  }
  return ms >= 1_000 && ms % 100 === 0 ? `${count(ms / 1_000)} s` : `${count(ms)} ms`;
}

export function percent(share) {
  return `${Math.ceil(share * 100)}%`;
}

/** Returns a Markdown table. It is not aligned, because the padding would double its size. */
export function table(head, rows) {
  return [head, head.map(() => "---"), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`).join("\n");
}

/** Whether `text` begins with the whole of `value`. So "5,000" does not begin with "5". */
export function beginsWith(text, value) {
  return text.startsWith(value) && /^($|[:;,]? )/.test(text.slice(value.length));
}

/** Returns the fragment of a link to a Markdown heading. */
export function anchorOf(heading) {
  return heading.toLowerCase().replace(/[^\w\- ]/g, "").replaceAll(" ", "-");
}

/** Turns the pages that a comment names, such as docs/limits.md, into links. `docs` leads from the page to docs/. */
export function withLinks(comment, docs) {
  return comment.replace(/`?\bdocs\/([\w-]+\.md)`?/g, `[$1](${docs}$1)`);
}
