import { describe } from "bun:test";
import { eventsClient } from "./clients.ts";
import { protocolSuite } from "./suite.ts";

const exceptions = {
  readOnly: { reason: "an EventSource only reads" },
  tokenInUrl: { reason: "an EventSource can send neither a frame nor a header" },
  refusalCode: { reason: "an EventSource gives up only on an HTTP status", code: 401 },
};

describe("in the format json", () => protocolSuite(eventsClient("json"), exceptions));

describe("in the format text", () =>
  protocolSuite(eventsClient("text"), {
    ...exceptions,
    changesData: {
      reason: "an event cannot carry a carriage return",
      toClient: (data) => typeof data === "string" ? data.replaceAll("\r\n", "\n") : data,
    },
  }));
