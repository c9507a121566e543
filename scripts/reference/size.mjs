/** Prints the size of the package's public surface as JSON. test/house/surface.mixed.test.ts pins it. */
import process from "node:process";
import { withExports } from "./exports.mjs";
import { sizeOf } from "./options.mjs";

process.stdout.write(`${JSON.stringify(withExports(sizeOf))}\n`);
