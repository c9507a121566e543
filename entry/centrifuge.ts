export * from "../src/addons/centrifuge/mod.ts";
