export * from "../src/addons/query/mod.ts";
