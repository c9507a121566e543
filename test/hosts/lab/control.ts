/** How the lab talks to its programs on the hosts: over their standard input and output, which no fault cuts. */
import process from "node:process";
import { createInterface } from "node:readline";
import { commandFor, ROOT } from "../../support/runtimes.ts";

const MARK = "@";

/** In a program: tells the lab of an event. All hosts have the same clock. */
export function tell(type, fields) {
  console.log(MARK + JSON.stringify({ type, at: Date.now(), ...fields }));
}

/** In a program: carries out the lab's commands, and ends with the lab. */
export function obey(commands) {
  createInterface({ input: process.stdin }).on("close", () => process.exit()).on("line", async (line) => {
    const { id, name, input } = JSON.parse(line);
    try {
      tell("reply", { id, value: await commands[name](input) });
    } catch (error) {
      tell("reply", { id, error: `${name}: ${error}` });
    }
  });
}

/** Calls `onLine` with each line that a process prints. */
export function readLines({ stdout, stderr }, onLine) {
  for (const input of [stdout, stderr]) createInterface({ input }).on("line", onLine);
}

/** Starts a program of this folder. Returns the function that gives it a command, and resolves with the result. */
export function startProgram(host, runtime, file, settings, onEvent) {
  const child = host.start(
    ...commandFor(runtime, `${ROOT}/test/hosts/lab/${file}`, [JSON.stringify(settings)]),
  );
  const ended = { error: `the program on ${host.name} has ended` }, waiting = new Map();
  let lastId = 0, hasEnded = false;
  readLines(child, (text) => {
    // A host may lose its power within a line.
    const isEvent = text.startsWith(MARK) && text.endsWith("}");
    const event = isEvent ? JSON.parse(text.slice(1)) : { type: "log", at: Date.now(), text };
    if (event.type === "reply") waiting.get(event.id)(event);
    else onEvent({ ...event, host: host.name });
  });
  child.on("close", () => {
    hasEnded = true;
    for (const answer of waiting.values()) answer(ended);
  });
  return async (name, input) => {
    const id = ++lastId;
    child.stdin.write(`${JSON.stringify({ id, name, input })}\n`);
    const { value, error } = hasEnded ? ended : await new Promise((answer) => waiting.set(id, answer));
    waiting.delete(id);
    if (error !== undefined) throw new Error(error);
    return value;
  };
}
