export * from "../src/ai/react/mod.ts";
