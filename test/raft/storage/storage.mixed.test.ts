/**
 * Tests crash recovery: kills a writing process on each runtime, then reads its storage from another runtime.
 */
import { afterAll, describe, expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { systemRandom } from "../../../src/lib/random.ts";
import { MemoryRaftStorage } from "../../../src/raft/storage/storage.ts";
import { type Child, runChild, startChild } from "../../support/child.ts";
import { commandFor, programOf, ROOT, type Runtime, RUNTIMES } from "../../support/runtimes.ts";
import { scale } from "../../support/scale.ts";
import { emptyFolder, openIn, removeFolders } from "./folders.ts";
import { change, CLUSTER, digestOf } from "./histories.ts";

afterAll(removeFolders);

const ROUNDS = scale(9, 300);
const LIMIT_MS = scale(120_000, 1_800_000);

function child(runtime: Runtime, ...args: string[]): Child {
  return startChild(...commandFor(runtime, "test/raft/storage/child.ts", args), { cwd: ROOT });
}

/**
 * Returns the sequence number of the last change that the child process acknowledged. The child started with
 * change `first`.
 */
function lastKept(output: string, first: number): number {
  return Math.max(first - 1, ...[...output.matchAll(/^kept (\d+)$/gm)].map(([, number]) => Number(number)));
}

/** Replays the killed process's changes in memory to compute the expected content after each change. */
class Expected {
  readonly #storage = new MemoryRaftStorage(systemRandom);
  readonly #digests: string[] = [];

  constructor() {
    this.#storage.begin(CLUSTER, undefined);
  }

  async after(number: number): Promise<string> {
    if (this.#digests.length === 0) this.#digests.push(await digestOf(this.#storage));
    while (this.#digests.length <= number) {
      change(this.#storage, this.#digests.length);
      this.#digests.push(await digestOf(this.#storage));
    }
    return this.#digests[number] ?? "";
  }

  /**
   * Returns the number of the last stored change, given the hash (`digest`) of the storage's content. Throws
   * unless that number is `kept` (the last acknowledged change) or `kept + 1`.
   */
  async lastOf(digest: string, kept: number): Promise<number> {
    for (const number of [kept, kept + 1]) if (await this.after(number) === digest) return number;
    throw new Error(
      `change ${kept} was acknowledged, but the storage ends neither with it nor with the next one`,
    );
  }
}

test(
  "every runtime can read all acknowledged changes after the writing process is killed",
  async () => {
    const folder = emptyFolder();
    const expected = new Expected();
    let next = 1;
    const raftIds = new Set<string>();
    for (let round = 0; round < ROUNDS; round++) {
      const writer = RUNTIMES[round % 3] ?? "node",
        reader = RUNTIMES[(round + 1 + Math.floor(round / 3)) % 3] ?? "bun";
      const writing = child(writer, "write", folder, String(next));
      await writing.waitFor(new RegExp(`^kept ${next + Math.floor(Math.random() * 60)}$`, "m"));
      // A random delay lets the kill land at any point during a change.
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 20));
      await writing.kill();
      const kept = lastKept(writing.output, next);
      const read = await runChild(...commandFor(reader, "test/raft/storage/child.ts", ["read", folder]), {
        cwd: ROOT,
      });
      const [, digest = ""] = read.output.match(/^holds (\w+)$/m) ?? [];
      next = 1 + await expected.lastOf(digest, kept).catch((thrown) => {
        throw new Error(`round ${round}, ${writer} to ${reader}: ${String(thrown)}\n${read.output}`);
      });
      for (const { output } of [writing, read]) raftIds.add(output.match(/^opened (\d+)$/m)?.[1] ?? "none");
    }
    expect(raftIds.size).toBe(1);
  },
  LIMIT_MS,
);

test("on Deno, the storage needs write permission only for its own folder", async () => {
  const folder = emptyFolder();
  // `--allow-env` and `--allow-sys` are for the test helpers. The storage needs neither.
  const flags = [
    "--allow-read",
    `--allow-write=${folder}`,
    "--allow-env",
    "--allow-sys",
    "--no-check",
    "--quiet",
  ];
  const args = ["run", ...flags, "test/raft/storage/child.ts", "reset", folder];
  const { output } = await runChild(programOf("deno"), args, { cwd: ROOT });
  expect(output).toMatch(/^reset$/m);
  expect(readdirSync(folder).sort()).toEqual(["flotilla.index", "raft-a.db", `raft-a~${CLUSTER}.old.db`]);
}, LIMIT_MS);

describe.each(RUNTIMES)("on %s", (runtime) => {
  test(
    "a storage cannot be opened while another process uses it, but can be opened after that process was killed",
    async () => {
      const folder = emptyFolder();
      const holder = child(runtime, "hold", folder);
      await holder.waitFor(/^opened/m);
      for (const other of RUNTIMES) {
        const { output } = await child(other, "read", folder).ended();
        expect(output).toContain("failed invalid-option cannot open Raft's storage");
        expect(output).toContain("another process is using it");
      }
      await holder.kill();
      (await openIn(folder)).close();
    },
    LIMIT_MS,
  );

  test("if several processes open a new storage at the same time, only one of them succeeds", async () => {
    const folder = emptyFolder();
    const rivals = [1, 2, 3].map(() => child(runtime, "hold", folder));
    await Promise.all(rivals.map((rival) => rival.waitFor(/^(opened|failed)/m)));
    const outputs = rivals.map(({ output }) => output.match(/^(opened|failed invalid-option)/m)?.[1]);
    expect(outputs.sort()).toEqual(["failed invalid-option", "failed invalid-option", "opened"]);
    await Promise.all(rivals.map((rival) => rival.kill()));
  }, LIMIT_MS);

  test(
    "if the operating system refuses a write, the write fails and all earlier writes are kept",
    async () => {
      const folder = emptyFolder();
      const [program, args] = commandFor(runtime, "test/raft/storage/child.ts", ["write", folder, "1"]);
      // Limits the size of files to 300 KiB. Because the process ignores the signal XFSZ, a write beyond the
      // limit fails with an error, as on a full disk.
      const limited = `trap '' XFSZ; ulimit -f 300; exec "$0" "$@"`;
      const { output } = await runChild("bash", ["-c", limited, program, ...args], { cwd: ROOT });
      expect(output).toMatch(
        /^failed storage-failed cannot (write to the log|compact the log up to entry \d+) in Raft's storage/m,
      );
      const kept = lastKept(output, 1);
      expect(kept).toBeGreaterThan(0);
      const storage = await openIn(folder);
      await new Expected().lastOf(await digestOf(storage), kept);
      storage.close();
    },
    LIMIT_MS,
  );
});
