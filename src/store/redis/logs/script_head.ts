/**
 * How a head is stored: as a MessagePack map. Decoding and encoding that would be a third of the short script's work. So
 * the head of an open log without deadlines begins with its counters as doubles, which that script changes in place,
 * and then has a `digest1` of what else it needs. An older release reads such a head like any other. When it writes
 * the head, the counters are whole numbers in another order, so the short script leaves the next append to the full one.
 */

/** The version of a head. A history gets the second with its first deletion, so that older nodes refuse to read it. */
export const FORMAT = 1;
export const EDITED_FORMAT = 2;

/** A head without producers has the key `noProducerYet_` in place of the last one, which is as long. */
const COUNTERS = ["count", "kept", "bytes", "longest", "lastTime", "oldestTime", "producerWrites"];
const NO_PRODUCER = "noProducerYet_";
/** The digest's doubles. The id `first` follows them. */
const DIGEST = {
  generation: "head.generation",
  era: "head.era",
  createdAt: "head.createdAt",
  evicted: "head.evicted or 0",
  notices: "head.notices or 0",
  tombstones: "head.tombstones or 0",
  expiry: "head.expiry or math.huge",
  ttlMs: "settings.ttlMs or 0",
  entriesMax: "retain.entries or math.huge",
  retainedBytesMax: "retain.bytes or math.huge",
  ageMs: "retain.ageMs or math.huge",
  retains: "settings.retain and 1 or 0",
};
const DIGEST_KEY = "digest1";
/** The first bytes of a map with a count of 16 bits, of a double, and of a text with a length of 8 bits. */
const MAP_16 = 0xde, DOUBLE = 0xcb, TEXT_8 = 0xd9;
const MAP_BYTES = 3;

/** Returns a Lua literal of a short text as MessagePack, and the first byte of its value. */
const keyOf = (name: string, type: number): string => `'\\${0xa0 + name.length}${name}\\${type}'`;
const [FIRST, ...FURTHER] = COUNTERS as [string, ...string[]];
const LAST = FURTHER.pop() as string;
const NAMES = [...COUNTERS, ...Object.keys(DIGEST), "first"];
const DOUBLES = "d".repeat(Object.keys(DIGEST).length);
const skipping = (name: string): string => "x".repeat(name.length + 2);

export const HEADS: string = `
local function packCounters(${COUNTERS.join(", ")})
  return struct.pack('>${"c0d".repeat(COUNTERS.length)}',
    ${[FIRST, ...FURTHER].map((name) => `${keyOf(name, DOUBLE)}, ${name} or 0`).join(", ")},
    ${LAST} and ${keyOf(LAST, DOUBLE)} or ${keyOf(NO_PRODUCER, DOUBLE)}, ${LAST} or 0)
end

-- Keeps the expiry of the key.
local function saveHead(log)
  local head, rest = log.head, {}
  local settings = head.settings
  head.format, head.${DIGEST_KEY}, head.${NO_PRODUCER} = head.notices and ${EDITED_FORMAT} or ${FORMAT}, nil, nil
  if not head.generation or head.isClosed or head.holdMs or head.isStopRequested or settings.idleMs or
    settings.expiresAt then return redis.call('SET', log.key, cmsgpack.pack(head), 'KEEPTTL') end
  for field, value in pairs(head) do rest[field] = value end
  ${COUNTERS.map((name) => `rest.${name}`).join(", ")} = nil
  local retain, packed, count = settings.retain or {}, cmsgpack.pack(rest), ${COUNTERS.length + 1}
  for _ in pairs(rest) do count = count + 1 end
  local digest = struct.pack('>${DOUBLES}s', ${Object.values(DIGEST).join(", ")}, head.first)
  local counters = packCounters(${COUNTERS.map((name) => `head.${name}`).join(", ")})
  redis.call('SET', log.key, struct.pack('>BI2c0c0Bc0', ${MAP_16}, count, counters, ${
  keyOf(DIGEST_KEY, TEXT_8)
},
    #digest, digest) .. packed:sub(packed:byte() == ${MAP_16} and ${MAP_BYTES + 1} or 2), 'KEEPTTL')
end
`;

/**
 * For the short script, after `HEADS`. Makes locals of the counters and the digest of the head `packed`, or returns if that
 * does not begin with them. A table with these fields would cost as much as a command.
 */
export const UNPACK_DIGEST: string = `
  if not packed or packed:sub(${MAP_BYTES + 1}, ${MAP_BYTES + FIRST.length + 2}) ~= ${
  keyOf(FIRST, DOUBLE)
} then return end
  local ${NAMES.join(", ")} = struct.unpack(
    '>${COUNTERS.map((name) => `${skipping(name)}d`).join("")}${skipping(DIGEST_KEY)}x${DOUBLES}s', packed, ${
  MAP_BYTES + 1
})
  ${LAST} = ${LAST} > 0 and ${LAST}`;

/** Writes those counters back to the head at `key`. */
export const SAVE_COUNTERS: string = `redis.call('SETRANGE', key, '${MAP_BYTES}', packCounters(${
  COUNTERS.join(", ")
}))`;
