/** Loads Yjs. It must be the copy that the application's Hocuspocus uses, so it is never bundled. */
import { orFromNpm } from "./npm_package.ts";

type Yjs = typeof import("yjs");

export const Y: Yjs = await import("yjs").catch(orFromNpm<Yjs>("yjs@^13.6.9"));
export type { Doc, Transaction } from "yjs";
export type { Connection, Document, Hocuspocus, HookName, HookPayloadByName } from "@hocuspocus/server";
