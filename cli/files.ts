/** Reads the files that a user names. */
import { readFileSync } from "node:fs";
import { FlotillaError, reasonOf } from "../src/lib/errors.ts";
import { decodeBody } from "../src/server/api/charset.ts";

const PROBLEMS: Readonly<Record<string, string>> = {
  ENOENT: "there is no such file or folder",
  EISDIR: "it is a folder",
  EACCES: "this user lacks the permission",
  malformed: "it must be saved as UTF-8",
  ENOSPC: "the disk is full",
};

/** Says why the file system has refused a call. */
export function fileProblem(thrown: unknown): string {
  return PROBLEMS[(thrown as { code?: string }).code ?? ""] ?? reasonOf(thrown);
}

/** Reads UTF-8 or UTF-16. Throws `invalid-option`, which names the flag or variable `source`. */
export function readTextFile(path: string, source: string): string {
  try {
    return decodeBody(new Uint8Array(readFileSync(path)), undefined);
  } catch (cause) {
    throw new FlotillaError("invalid-option", `cannot read ${source} "${path}": ${fileProblem(cause)}`, {
      cause,
    });
  }
}
