/** Loads jose. Only the module for JSON Web Tokens (`src/addons/jwt`) imports this file. */
import { orFromNpm } from "./npm_package.ts";

type JoseModule = typeof import("jose");

export const jose: JoseModule = await import("jose").catch(orFromNpm<JoseModule>("jose@^6.0.0"));
