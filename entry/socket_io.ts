export * from "../src/addons/socket_io/mod.ts";
