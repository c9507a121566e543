export * from "../src/actors/mod.ts";
