export * from "../src/addons/ai/mod.ts";
