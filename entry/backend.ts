export * from "../src/backend/mod.ts";
