export * from "../src/addons/actors/mod.ts";
