/**
 * The _short script_ runs the plain appends of several buckets in one call. It handles only the ordinary case. At anything
 * else it stops for that log, and the full script (script.ts) gets the rest. appends.ts describes KEYS and ARGV.
 *
 * An ordinary append makes no table, and few copies of its entry, because Redis's Lua hashes each byte of a new string.
 */
import { KINDS } from "../../log/events.ts";
import { LINGER_MS } from "../../log/store.ts";
import { TIME_BYTES } from "../calls/keys.ts";
import { LENGTH_BYTES, NOTICE_HEAD } from "./notice.ts";
import { RECORDING } from "./script_backlogs.ts";
import { SAVE_COUNTERS, UNPACK_DIGEST } from "./script_head.ts";
import { PRELUDE, STAMP_FORMAT } from "../calls/script_start.ts";
import { UPKEEP } from "./script_upkeep.ts";

/** How many numbers a call, a bucket, a log and an append have. */
export const NUMBERS = { call: 7, bucket: 5, log: 4, append: 8 } as const;
/** The kinds of logs. Only an application's log keeps its own settings, and has no entries in its notices. */
export const LOG_KINDS = { history: 0, internal: 1, application: 2 } as const;

/**
 * Dropping one entry costs nearly as much as dropping many, so a history is trimmed only with every so many entries, or
 * when it has this multiple of a limit. No reader sees the surplus, because the full script trims before it reads.
 */
const TRIM_ENTRIES = 32;
const TRIM_FACTOR = 1.5;
/** An expiry is put off by this share of `ttlMs` more than is needed, so that most appends leave it alone. */
const EXPIRY_SLACK = 1 / 64;

export const SHORT_SCRIPT: string = `
local numbers = ARGV[1]
local database, bytesMax, lingerBytes, shareBytes, serverId, bucketCount, logCount, at = struct.unpack('>ddddddd', numbers)
local call = {
  publish = ARGV[2], store = ARGV[3], database = database, bytesMax = bytesMax, lingerBytes = lingerBytes, generation = 0,
  shareBytes = shareBytes,
}
local EXPIRIES, isOutOfMemory
${PRELUDE}${UPKEEP}${NOTICE_HEAD}${RECORDING}
local found = redis.call('MGET', unpack(KEYS, 1, 2 * bucketCount + logCount))
local answer, generations, stamps = { now }, {}, {}

-- A bucket is ordinary if the full script would only count a write: it has the epoch whose result the caller knows.
for bucket = 1, bucketCount do
  local seenEpoch, seenWrites, number
  seenEpoch, seenWrites, number, at = struct.unpack('>ddd', numbers, at)
  answer[1 + bucket] = 0
  if found[bucket] and not found[bucketCount + bucket] then
    local format, generation, epoch, writes, id, marker, fences = cmsgpack.unpack(found[bucket])
    local fence = format == ${STAMP_FORMAT} and fences and fences[call.store]
    if format == ${STAMP_FORMAT} and epoch == seenEpoch and writes >= seenWrites and (serverId == 0 or id == serverId) and
      not (fence and fence[1] > number) then
      generations[bucket], answer[1 + bucket] = generation, writes + 1
      stamps[#stamps + 1] = KEYS[bucket]
      stamps[#stamps + 1] = cmsgpack.pack(format, generation, epoch, writes + 1, id, marker, fences)
    end
  end
end
-- The full script finds out why Redis takes no write.
if #stamps == 0 or redis.pcall('MSET', unpack(stamps)).err then return { now } end

local headsAt = 2 * bucketCount
local backlogsAt = headsAt + logCount
local expiriesAt = backlogsAt + bucketCount
local logsAt = expiriesAt + bucketCount
local hasBacklogs = redis.call('EXISTS', unpack(KEYS, backlogsAt + 1, expiriesAt)) > 0

local time = struct.pack('>I${TIME_BYTES}', now)

local function tableOf(index, kind)
  local keysAt = logsAt + 4 * index - 3
  local log = {
    key = KEYS[headsAt + index], entries = KEYS[keysAt], producers = KEYS[keysAt + 1], recency = KEYS[keysAt + 2],
    dropped = KEYS[keysAt + 3],
  }
  if kind ~= ${LOG_KINDS.history} then log.name = nameOf(log) end
  return log
end

local function tidy(log, expiry, afterPause)
  log.head = cmsgpack.unpack(redis.call('GET', log.key))
  trim(log, afterPause)
  log.head.expiry = expiry or log.head.expiry
  saveHead(log)
  if expiry then saveExpiry(log) end
end

-- Returns the era, the count, and how many of the appends were made. Of the others, no reader or writer can tell that they
-- were tried. In numbers, their marks begin at marksAt. Their entries follow, laid out as in a notice.
local function append(index, kind, json, eraFloor, appendCount, marksAt)
  local key, packed = KEYS[headsAt + index], found[headsAt + index]${UNPACK_DIGEST}
  if generation ~= call.generation or era < eraFloor or expiry <= now or bytes > shareBytes or
    kind ~= ${LOG_KINDS.application} and not packed:find(json, 1, true) then return end
  local keysAt = logsAt + 4 * index - 3
  local entries, producers, recency = KEYS[keysAt], KEYS[keysAt + 1], KEYS[keysAt + 2]
  local channel = registry and reportedChannel(tableOf(index, kind))
  local entriesAt = marksAt + ${8 * NUMBERS.append} * appendCount
  local done, entryAt, latest = 0, entriesAt, nil
  local hasPaused, bytesBefore = now - lastTime >= ${LINGER_MS}, bytes
  while done < appendCount do
    local producerAt, epoch, sequence, previous, checksum, onceKeyAt, onceAt, onceChecksum, nextMarkAt =
      struct.unpack('>dddddddd', numbers, marksAt)
    local entry, nextEntryAt = struct.unpack('>I${LENGTH_BYTES}c0', numbers, entryAt)
    local producer, once = ARGV[producerAt], onceAt > 0 and { key = ARGV[onceAt], checksum = onceChecksum }
    if once and recall(KEYS[onceKeyAt], once) or #entry + (retains == 1 and 0 or bytes) > bytesMax then break end
    local known, firstChecksum
    if producer then
      if not producerWrites then break end
      known = redis.call('HGET', producers, producer)
      local knownEpoch, knownSequence
      if known then knownEpoch, knownSequence, firstChecksum = unpackProducer(known) end
      if knownEpoch ~= epoch then knownSequence, firstChecksum = -1, nil end
      if known and knownEpoch > epoch or knownSequence >= sequence or knownSequence < previous then break end
    end
    -- Redis may have evicted any of the log's keys.
    if known then
      if redis.call('ZADD', recency, 'XX', 'CH', whole(producerWrites + 1), producer) == 0 then break end
    elseif producerWrites and redis.call('EXISTS', producers, recency) < 2 then
      break
    end
    local id = idOf(era, count + 1)
    if redis.pcall('XADD', entries, 'NOMKSTREAM', id, 'e', time .. entry) ~= id then break end
    if kept == 0 then oldestTime = now end
    if #entry > longest then longest = #entry end
    count, kept, bytes, lastTime = count + 1, kept + 1, bytes + #entry, now
    if channel then report('${KINDS.kept}', channel, string.format('%016d_%016d', era, count), entry) end
    if producer then
      producerWrites = producerWrites + 1
      if not known then redis.call('ZADD', recency, whole(producerWrites), producer) end
      remember(producers, recency, producer, epoch, sequence, checksum, id, firstChecksum)
    end
    if once then rememberOnce(KEYS[onceKeyAt], once, now, id) end
    done, marksAt, entryAt, latest = done + 1, nextMarkAt, nextEntryAt, entry
  end
  if done == 0 then return end
  ${SAVE_COUNTERS}

  local messages = kept - tombstones - notices
  local fullness = retains * math.max((kept - notices) / entriesMax, bytes / retainedBytesMax, bytes / bytesMax,
    (now - oldestTime) / ageMs)
  local renewed = ttlMs > 0 and expiry < now + ttlMs and math.ceil(now + ttlMs * ${1 + EXPIRY_SLACK})
  if renewed or fullness > ${TRIM_FACTOR} or fullness > 1 and count % ${TRIM_ENTRIES} < done then
    local log = tableOf(index, kind)
    tidy(log, renewed, hasPaused and fullness <= ${TRIM_FACTOR} and { count = done, bytes = bytes - bytesBefore })
    messages, bytes, first, expiry = messagesOf(log.head), log.head.bytes, log.head.first, log.head.expiry
  end

  if kind == ${LOG_KINDS.application} then
    redis.call(call.publish, key, whole(ttlMs > 0 and math.min(expiry - now, 1e9) or -1))
  else
    local head = noticeHead(evicted, messages, bytes, createdAt, idOf(era, count - done), first, json)
    redis.call(call.publish, key, done == 1 and head .. struct.pack('>I${LENGTH_BYTES}', #latest) .. latest or
      head .. numbers:sub(entriesAt, entryAt - 1))
  end
  return era, count, done
end

local index, answerAt = 0, 1 + bucketCount
for bucket = 1, bucketCount do
  local eraFloor, ownLogCount
  eraFloor, ownLogCount, at = struct.unpack('>dd', numbers, at)
  if eraFloor > latestEra then latestEra = eraFloor end
  call.generation, EXPIRIES = generations[bucket], KEYS[expiriesAt + bucket]
  BACKLOGS, registry, isRegistryChanged, hasFirstEvent = KEYS[backlogsAt + bucket], nil, false, false
  if not hasBacklogs then registry = false end
  local isOrdinary = call.generation and backlogs() ~= nil
  for _ = 1, ownLogCount do
    local kind, jsonAt, appendCount, runBytes, marksAt = struct.unpack('>dddd', numbers, at)
    local era, count, done
    index, at = index + 1, marksAt + runBytes
    if isOrdinary then era, count, done = append(index, kind, ARGV[jsonAt], eraFloor, appendCount, marksAt) end
    answer[answerAt + 1], answer[answerAt + 2], answer[answerAt + 3] = era or 0, count or 0, done or 0
    answerAt = answerAt + 3
  end
  saveBacklogs()
end
return answer
`;
