export * from "../src/centrifuge/mod.ts";
