/**
 * The encoding of messages between members. A decoded message has the right shape; the core checks whether it
 * makes sense (core/message_check.ts).
 */
import type { Bytes } from "../../lib/bytes.ts";
import { type Codec, decode, encode, FLAG, list, union, whole } from "../../lib/codec/codec.ts";
import type { Message } from "../core/types.ts";
import { ENTRY, MEMBER, POSITION, PROPOSAL, SNAPSHOT } from "../storage/log_codec.ts";

const ENVELOPE = { from: MEMBER, to: MEMBER, term: POSITION };
const COMMIT = { commit: POSITION, commitTerm: POSITION };
const VOTE = { ...ENVELOPE, index: POSITION, logTerm: POSITION, transfer: FLAG, ...COMMIT };
const VOTE_RESPONSE = { ...ENVELOPE, reject: FLAG, ...COMMIT };
const CONTEXT = whole("the context of a read", 0);

const MESSAGE: Codec<Message> = union("type", {
  append: { ...ENVELOPE, index: POSITION, logTerm: POSITION, entries: list(ENTRY), commit: POSITION },
  "append-response": { ...ENVELOPE, index: POSITION, reject: FLAG, hint: POSITION, hintTerm: POSITION },
  heartbeat: { ...ENVELOPE, commit: POSITION, round: POSITION },
  "heartbeat-response": { ...ENVELOPE, round: POSITION },
  vote: VOTE,
  "pre-vote": VOTE,
  "vote-response": VOTE_RESPONSE,
  "pre-vote-response": VOTE_RESPONSE,
  snapshot: { ...ENVELOPE, snapshot: SNAPSHOT },
  "timeout-now": ENVELOPE,
  "transfer-leader": { ...ENVELOPE, transferee: MEMBER },
  propose: { ...ENVELOPE, proposals: list(PROPOSAL) },
  "read-index": { ...ENVELOPE, context: CONTEXT },
  "read-index-response": { ...ENVELOPE, index: POSITION, context: CONTEXT },
});

export function encodeMessage(message: Message): Bytes {
  return encode(MESSAGE, message);
}

/**
 * Decodes a message. Byte arrays in the result are views of `bytes`. Throws `malformed` if `bytes` is
 * invalid.
 */
export function decodeMessage(bytes: Uint8Array): Message {
  return decode(MESSAGE, bytes, "a Raft message");
}
