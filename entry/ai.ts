export * from "../src/ai/mod.ts";
