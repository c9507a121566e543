export * from "../src/addons/postgres/mod.ts";
