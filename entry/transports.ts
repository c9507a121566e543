export * from "../transports/mod.ts";
