export * from "../src/addons/vite/mod.ts";
