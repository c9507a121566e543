export * from "../src/jwt/mod.ts";
