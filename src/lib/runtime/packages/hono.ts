/**
 * Loads Hono, the router of all HTTP routes. Uses the copy of Hono that the application has installed, if
 * there is one.
 */
import type { Context as HonoContext, Hono as HonoApp } from "hono";
import { orFromNpm } from "./npm_package.ts";

type HonoModule = typeof import("hono");

const module: HonoModule = await import("hono").catch(orFromNpm<HonoModule>("hono@^4.8.0"));

/** The class `Hono`. `HonoApp` is the type of its instances. */
export const Hono: HonoModule["Hono"] = module.Hono;
export type { HonoApp, HonoContext };
