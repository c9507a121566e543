export * from "../src/addons/react/mod.ts";
