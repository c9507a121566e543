/** Encodes a 42 MB list of 500,000 members. Run by `memory.mixed.test.ts`, with a small heap. */
import process from "node:process";
import { listJson } from "../../src/protocol/members.ts";

const member = { connectionId: "eve", userId: null, info: "null", nodeId: "a", joinedAt: 1_700_000_000 };
const list = listJson(Array(500_000).fill(member), Infinity);
process.stdout.write(`${list.length} characters\n`);
