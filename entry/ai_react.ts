export * from "../src/addons/ai/react/mod.ts";
