export * from "../src/client/mod.ts";
