/** Returns the path of a document below `/api/`. A URL drops the segments `.` and `..`, also if they are encoded. */
export function documentPath(name: string): string {
  return /^\.{0,2}$/.test(name) ? `documents/-?literal=${name}` : `documents/${encodeURIComponent(name)}`;
}
