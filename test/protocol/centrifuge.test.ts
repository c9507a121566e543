import { describe } from "bun:test";
import { toBase64 } from "../../src/lib/codec/base64.ts";
import { utf8 } from "../../src/lib/bytes.ts";
import { centrifugeClient } from "./clients.ts";
import { protocolSuite } from "./suite.ts";

const translated = { reason: "its SDKs stay away only after the protocol's own final codes", code: 3500 };
const codes = { refusalCode: translated, closeCode: translated };
const asBytes = (data) => typeof data === "string" ? utf8(data) : data;

describe("in json", () =>
  protocolSuite(centrifugeClient("json"), {
    ...codes,
    changesData: {
      reason: "each payload is a JSON value",
      toClient: (data) => typeof data === "string" ? data : { base64: toBase64(data) },
      toServer: (data) => JSON.stringify(data),
    },
  }));

describe("in protobuf", () =>
  protocolSuite(centrifugeClient("protobuf"), {
    ...codes,
    changesData: { reason: "each payload is bytes", toClient: asBytes, toServer: asBytes },
  }));
