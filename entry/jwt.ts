export * from "../src/addons/jwt/mod.ts";
