/** One `name=value` of a query. */
interface Parameter {
  /** The text as it was written. */
  readonly raw: string;
  readonly name: string | undefined;
  /** The same for all spellings of this name and value. */
  readonly normalized: string;
}

/**
 * Returns a copy of `url` in which the parameters of `query` replace those with the same names. Unchanged parameters
 * keep their place and spelling. `URL.searchParams` would encode them anew, which breaks a signed URL.
 */
export function withParameters(url: URL | string, query: string): URL {
  const result = new URL(url);
  const [earlier, given] = [parametersOf(result.search), parametersOf(query)];
  const names = new Set(given.map(({ name }) => name));
  const inEarlier = new Set(earlier.map(({ normalized }) => normalized));
  const inGiven = new Set(given.map(({ normalized }) => normalized));
  const kept = earlier.filter(({ name, normalized }) => !names.has(name) || inGiven.has(normalized));
  const added = given.filter(({ normalized }) => !inEarlier.has(normalized));
  const text = [...kept, ...added].map(({ raw }) => raw).join("&");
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
