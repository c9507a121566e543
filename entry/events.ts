export * from "../src/addons/events/mod.ts";
