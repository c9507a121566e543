/** Loads the reader and the writer of Protobuf. Only the module for Centrifugo's clients (`src/addons/centrifuge`) imports this file. */
import type { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";
import { orFromNpm } from "./npm_package.ts";

type WireModule = typeof import("@bufbuild/protobuf/wire");

export const wire: WireModule = await import("@bufbuild/protobuf/wire").catch(
  orFromNpm<WireModule>("@bufbuild/protobuf@^2.17.0/wire"),
);
export type { BinaryReader, BinaryWriter };
