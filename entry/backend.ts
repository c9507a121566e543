export * from "../src/addons/backend/mod.ts";
