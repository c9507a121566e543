export * from "../src/addons/vue/mod.ts";
