export * from "../dist/src/client/mod.js";
