import { execFileSync } from "node:child_process";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { emptyFolder } from "../raft/storage/folders.ts";
import { ROOT } from "./runtimes.ts";

/** The commit of release 0.6.0, whose nodes and SDK must work beside today's. */
export const LAST_RELEASE = "9d44aa3a";

/** Returns a folder with the library of a release from the git history. Call `removeFolders()` afterwards. */
export function releaseFolder(commit: string): string {
  const folder = emptyFolder(), file = join(folder, "release.tar");
  execFileSync("git", ["archive", "-o", file, commit, "mod.ts", "package.json", "src", "transports"], {
    cwd: ROOT,
  });
  execFileSync("tar", ["xf", file], { cwd: folder });
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
  return folder;
}

/** Imports the `mod.ts` of a release from the git history. Call `removeFolders()` afterwards. */
export function importRelease(commit) {
  return import(join(releaseFolder(commit), "mod.ts"));
}
