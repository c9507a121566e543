export * from "../dist/parts.js";
