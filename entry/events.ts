export * from "../src/events/mod.ts";
