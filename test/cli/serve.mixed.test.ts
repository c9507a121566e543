/** `flotilla serve` as a process. */
import { expect, test } from "bun:test";
import { chmodSync, readdirSync } from "node:fs";
import { runChild, startChild } from "../support/child.ts";
import { emptyFolder } from "../support/getting.ts";
import { CLEAN_ENV } from "../support/node_process.ts";
import { commandFor, programOf, ROOT, RUNTIMES } from "../support/runtimes.ts";

const MAIN = `${ROOT}/cli/main.ts`;
const PATIENCE_MS = 60_000;

test.each(RUNTIMES)(
  "--check shows that flags win over variables, and those over the file, on %s",
  async (runtime) => {
    await using folder = emptyFolder();
    folder.write("my.jsonc", '{ "cluster": { "nodeId": "file", "clusterName": "file", "dataDir": "file" } }');
    const { code, output } = await runChild(
      ...commandFor(runtime, MAIN, ["serve", "--check", "--config", "my.jsonc", "--id=flag"]),
      {
        cwd: folder.path,
        env: {
          ...CLEAN_ENV,
          FLOTILLA_ID: "variable",
          FLOTILLA_CLUSTER_NAME: "variable",
          FLOTILLA_JWT_KEY: "x",
          FLOTILLA_ALLOW_ANONYMOUS: "true",
        },
      },
    );
    expect(output).toMatch(/unknown variable.*FLOTILLA_JWT_KEY/);
    expect(JSON.parse(output.replace(/^\{"time.*/gm, "")).cluster).toMatchObject({
      nodeId: "flag",
      clusterName: "variable",
      dataDir: "file",
    });
    expect([code, readdirSync(folder.path)]).toEqual([0, ["my.jsonc"]]);
  },
  PATIENCE_MS,
);

test("a node leaves in good order when the npm that has started it gets SIGTERM", async () => {
  await using folder = emptyFolder();
  folder.write("package.json", '{ "scripts": { "start": "flotilla serve --port 0 --allow-anonymous" } }');
  chmodSync(
    folder.write("node_modules/.bin/flotilla", `#!/bin/sh\nexec "${programOf("node")}" "${MAIN}" "$@"\n`),
    0o755,
  );
  await using npm = startChild("npm", ["start", "--no-update-notifier"], {
    cwd: folder.path,
    env: CLEAN_ENV,
  });
  await npm.waitFor(/listening on/);
  npm.signal("SIGTERM");
  expect((await npm.ended()).output).toContain("left after");
}, PATIENCE_MS);

test("a node needs a sign-in, and so does the example once other machines can reach it", async () => {
  const check = (program, ...flags) =>
    runChild(...commandFor("bun", program, [...flags, "--check"]), { env: CLEAN_ENV });
  const example = `${ROOT}/examples/node.ts`, key = "--jwt-secret=8c1f2e7a9b3d4c5e6f708192a3b4c5d6";
  for (const { code, output } of [await check(MAIN, "serve"), await check(example, "--host=0.0.0.0")]) {
    expect([code, output]).toEqual([2, expect.stringMatching(/--jwt-secret.*--allow-anonymous/)]);
  }
  expect(await check(example)).toMatchObject({
    code: 0,
    output: expect.stringContaining("anybody can connect"),
  });
  expect((await check(MAIN, "serve", key, "--allow-anonymous")).output).toContain('"allowAnonymous": true');
});
