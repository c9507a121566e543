/** One `name=value` of a query. */
interface Parameter {
  /** The text as it was written. */
  readonly raw: string;
  readonly name: string | undefined;
  /** The parameter in standard encoding, so that `a=%20` equals `a=+`. */
  readonly normalized: string;
}

/**
 * Returns a copy of `url` in which the parameters of `query` replace those with the same names, or are appended.
 * Unchanged parameters keep their spelling. `URL.searchParams` would encode them anew, which breaks a signed URL.
 */
export function withParameters(url: URL | string, query: string): URL {
  const result = new URL(url);
  const unused = parametersOf(query);
  const names = new Set(unused.map(({ name }) => name));
  const replaced = parametersOf(result.search).flatMap((earlier) => {
    if (!names.has(earlier.name)) return earlier;
    const index = unused.findIndex(({ name }) => name === earlier.name);
    const [replacement] = index === -1 ? [] : unused.splice(index, 1);
    if (replacement === undefined) return [];
    return replacement.normalized === earlier.normalized ? earlier : replacement;
  });
  const text = [...replaced, ...unused].map(({ raw }) => raw).join("&");
  result.search = text === "" ? "" : `?${text}`;
  return result;
}

function parametersOf(query: string): Parameter[] {
  const text = query.replace(/^\?/, "");
  return (text === "" ? [] : text.split("&")).map((raw) => {
    const parsed = new URLSearchParams(`?${raw}`);
    const [name] = parsed.keys();
    return { raw, name, normalized: parsed.toString() };
  });
}
