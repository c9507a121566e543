export * from "../dist/transports.js";
