import { describe } from "bun:test";
import { logsSuite } from "./logs_suite.ts";

describe("logs in the embedded store", () => logsSuite(() => "embedded"));
