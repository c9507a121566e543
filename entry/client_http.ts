export * from "../src/client/http/mod.ts";
