/**
 * Returns the path of a document below `/api/`, followed by `rest`. A URL drops the segments `.` and `..`, also if they
 * are encoded.
 */
export function documentPath(name: string, rest: string = ""): string {
  if (/^\.{0,2}$/.test(name)) return `documents/-${rest}?literal=${name}`;
  return `documents/${encodeURIComponent(name)}${rest}`;
}
