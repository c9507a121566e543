export * from "../dist/socket_io.js";
