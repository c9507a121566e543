export * from "../src/addons/stores/mod.ts";
