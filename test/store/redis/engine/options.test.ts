import { expect, test } from "bun:test";
import { checkSettings } from "../../../../cli/node_check.ts";
import { parseFlags } from "../../../../cli/node_flags.ts";
import { optionsOf, withoutSecrets } from "../../../../cli/node_options.ts";
import { resolveOptions } from "../../../../src/node/options.ts";
import { emptyFolder } from "../../../support/getting.ts";

const engine = "redis://user:hush@127.0.0.1:1";
const titled = (rows) => rows.map((row) => [JSON.stringify(row[0]), ...row]);

test.each(titled([
  [{}, { transportType: "redis", redisConnectionString: engine, raft: false }],
  [{ nodes: [] }, { transportType: "redis" }],
  [{ nodes: ["ws://127.0.0.1:2"] }, { transportType: "ws" }],
  [{ transportType: "ws" }, { transportType: "ws" }],
  [{ raft: true, dataDir: "data" }, { raft: true }],
  [{ logs: { clients: true } }, { logs: { clients: true, store: engine } }],
]))("engine with %s keeps the logs, and chooses the transport and Raft", (_title, options, expected) => {
  expect(resolveOptions({ engine, ...options })).toMatchObject({ logs: { store: engine }, ...expected });
});

test.each(titled([
  [{ engine: "hush" }, /^engine must be redis:/],
  [{ engine: "https://:hush@127.0.0.1" }, /^engine must be .* not Redis over HTTP/],
  [{ logs: { store: "embedded" } }, /leave out logs.store/],
  [{ bootstrapExpect: 3 }, /^bootstrapExpect .* set raft to true/],
  [{ witness: engine, raft: false }, /^witness .* set raft to true/],
]))("engine with %s is refused with the way out, and without the password", (_title, options, message) => {
  expect(() => resolveOptions({ engine, ...options })).toThrow(message);
  expect(() => resolveOptions({ engine, ...options })).toThrow(/^(?!.*hush)/);
});

test("the command takes the engine and Raft from flags and variables, and hides the password", () => {
  const { settings } = parseFlags(["--raft", "--dev"], (name) => ({ FLOTILLA_ENGINE: engine })[name]);
  expect(optionsOf(settings).cluster).toEqual({ engine, raft: true, dev: true });
  expect(withoutSecrets(optionsOf(settings))).not.toContain("hush");
});

test("a folder is refused only if it has data, and raft is left open", async () => {
  await using folder = emptyFolder();
  const options = { engine, dev: true, dataDir: folder.path };
  expect(resolveOptions(options).raft).toBe(false);
  folder.write("raft-a.db", "data");
  for (const check of [resolveOptions, checkSettings]) {
    expect(() => check(options)).toThrow(/^dataDir .* set raft to true/);
  }
  expect(resolveOptions({ ...options, raft: false }).raft).toBe(false);
});
