import { expect, test } from "bun:test";
import { emptyFolder } from "../raft/storage/folders.ts";
import { runChild } from "../support/child.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";

test.each(RUNTIMES)(
  "on %s, a node that cannot have its dataDir ends its process unless somebody listens",
  async (runtime) => {
    const run = (...args) =>
      runChild(...commandFor(runtime, "test/operations/foreign_folder.ts", [emptyFolder(), ...args]), {
        cwd: ROOT,
      });
    const [alone, heard] = await Promise.all([run(), run("listen")]);
    expect([alone.code, heard.code]).toEqual([1, 0]);
    expect(alone.output).toContain("restart this node");
  },
);
