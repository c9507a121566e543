import { describe } from "bun:test";
import { historySuite } from "./history_suite.ts";

describe("history in the embedded store", () => historySuite(() => "embedded"));
