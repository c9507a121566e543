export * from "../src/socket_io/mod.ts";
