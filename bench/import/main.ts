/**
 * `npm run bench -- import`: measures what it costs a fresh Node process to load the npm package, beside Socket.IO.
 * Options:
 *   --rounds N          how many processes to start for each row (default: 21)
 *   --beside FOLDER     also measures the built package in FOLDER, such as that of another commit
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { emptyFolder } from "../../test/support/getting.ts";
import { programOf, ROOT } from "../../test/support/runtimes.ts";
import { wholeNumber } from "../support/arguments.ts";
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";
import { type Cost, flotillaSteps, measuring, SOCKET_IO_STEPS, type Step, STEPS } from "./programs.ts";

interface Row {
  readonly step: Step;
  readonly name: string;
  readonly program: string;
  readonly costs: Cost[];
}

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "21" }, beside: { type: "string" } },
});
const rounds = wholeNumber("--rounds", values.rounds), source = provenance();
const folders: Record<string, string> = {
  "socket.io": join(ROOT, "node_modules/socket.io"),
  flotilla: ROOT,
  ...values.beside === undefined ? {} : { beside: resolve(process.env["INIT_CWD"] ?? ".", values.beside) },
};

execFileSync(programOf("node"), ["scripts/build.mjs"], { cwd: ROOT, stdio: "inherit" });
await using project = emptyFolder();
mkdirSync(join(project.path, "node_modules"));
for (const [name, folder] of Object.entries(folders)) {
  symlinkSync(folder, join(project.path, "node_modules", name));
}

const rows = STEPS.flatMap((step, at) =>
  Object.keys(folders).map((name): Row => {
    const code = (name === "socket.io" ? SOCKET_IO_STEPS : flotillaSteps(name))[step];
    return { step, name, program: project.write(`${name}-${at}.mjs`, measuring(code)), costs: [] };
  })
);

function measure({ program }: Row): Cost {
  // An empty environment keeps out NODE_OPTIONS and Node's cache of compiled code.
  const printed = execFileSync(programOf("node"), [program], { env: {}, encoding: "utf8", timeout: 60_000 });
  return JSON.parse(printed.trim().split("\n").at(-1) ?? "") as Cost;
}

// The first run of each program brings its files into the cache of the system.
rows.forEach(measure);
for (let round = 0; round < rounds; round++) {
  for (const row of round % 2 === 0 ? rows : rows.toReversed()) row.costs.push(measure(row));
}

function cellsOf({ step, name, costs }: Row): string[] {
  const rival = rows.find((each) => each.step === step && each.name === "socket.io")?.costs ?? [];
  const [wall, cpu, memory] = [
    ({ wallMs }: Cost) => wallMs,
    ({ cpuMs }: Cost) => cpuMs,
    ({ residentMiB }: Cost) => residentMiB,
  ] as const;
  const own = [step, name, ...[wall, cpu, memory].map((of) => medianOf(costs, of).toFixed(1))];
  if (costs === rival) return [...own, "", "", ""];
  const times = [wall, cpu].map((of) => medianRatio(costs, rival, of));
  const moreMiB = medianOf(costs, memory) - medianOf(rival, memory);
  return [
    ...own,
    ...times.map((each) => each.toFixed(2)),
    moreMiB.toFixed(1),
  ];
}

const head = ["step", "package", "ms of wall time", "ms of processor time", "resident MiB"];
const beside = ["× wall time", "× processor time", "MiB more"];
const paper = `## Import

What a fresh Node process pays for the built package, as medians of ${rounds} processes that take turns with Socket.IO's. To
\`listen\` is to import, and then to call \`createCluster\`, \`serve\` and \`start\`, or to let a Socket.IO server listen.

${markdownTable([...head, ...beside], rows.map(cellsOf), 2)}

${ranOn(source, ["node"])}`;
console.log(paper);
writeResults("import", { ...source, rows: rows.map(({ step, name, costs }) => ({ step, name, costs })) });
writeSection("import", paper);
