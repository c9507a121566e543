export * from "../src/parts.ts";
