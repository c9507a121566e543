/** Loads fast-json-patch, which finds the changes between two views of an actor. */
import { orFromNpm } from "./npm_package.ts";

type PatchModule = typeof import("fast-json-patch");

const loaded: PatchModule = await import("fast-json-patch").catch(
  orFromNpm<PatchModule>("fast-json-patch@^3.2.2"),
);

export const compare: PatchModule["compare"] = loaded.compare;
