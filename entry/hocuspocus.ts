export * from "../src/hocuspocus/mod.ts";
