export * from "../src/addons/hocuspocus/mod.ts";
