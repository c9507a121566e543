/** Finds the changes between two views. ../events/views.ts has the format. */
import { compare } from "../../lib/runtime/packages/json_patch.ts";
import { isContainer, type Operation, patched } from "../events/views.ts";

/** Both must be parsed JSON, and both arrays or both objects. */
export function patchBetween(base: object, next: object): Operation[] {
  const patch = compare(base, next) as Operation[];
  addMoves(patch, patched(base, patch), next, "");
  return patch;
}

/** `compare()` ignores the order of keys, which a page shows. The two values differ in nothing else. */
function addMoves(patch: Operation[], unordered: unknown, wanted: unknown, path: string): void {
  if (unordered === wanted || !isContainer(unordered) || !isContainer(wanted)) return;
  const keys = Object.keys(wanted);
  let inOrder = 0;
  for (const key of Object.keys(unordered)) {
    if (key === keys[inOrder]) inOrder++;
  }
  for (const key of keys.slice(inOrder)) {
    const own = pathOf(path, key);
    patch.push({ op: "move", from: own, path: own });
  }
  for (const key of keys) {
    if (isContainer(wanted[key])) addMoves(patch, unordered[key], wanted[key], pathOf(path, key));
  }
}

function pathOf(parent: string, key: string): string {
  return `${parent}/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`;
}
