/** The conformance tests of Durable Streams. They need vitest, which conformance.verify.ts starts. */
import process from "node:process";
import { runConformanceTests } from "@durable-streams/server-conformance-tests";

runConformanceTests({ baseUrl: process.env["LOGS_URL"] });
