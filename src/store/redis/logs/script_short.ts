/**
 * The _short script_ runs the plain appends of several buckets in one call. It handles only the ordinary case. At anything
 * else it stops for that bucket, and the full script (script.ts) gets the rest. appends.ts describes KEYS and ARGV.
 */
import { KINDS } from "../../log/events.ts";
import { TIME_BYTES } from "../calls/keys.ts";
import { LENGTH_BYTES, NOTICE_HEAD } from "./notice.ts";
import { RECORDING } from "./script_backlogs.ts";
import { DIGESTS } from "./script_head.ts";
import { PRELUDE, STAMP_FORMAT } from "../calls/script_start.ts";
import { UPKEEP } from "./script_upkeep.ts";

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
${PRELUDE}${UPKEEP}${DIGESTS}${RECORDING}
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

-- Returns nothing unless the log goes on in its era with these settings.
local function open(index, eraFloor, json)
  local packed = found[headsAt + index]
  local head = packed and unpackDigest(packed)
  if not head or head.generation ~= call.generation or head.era < eraFloor or head.expiry <= now or
    head.bytes > shareBytes then return end
  local keysAt = logsAt + 4 * index - 3
  local log = {
    key = KEYS[headsAt + index], entries = KEYS[keysAt], producers = KEYS[keysAt + 1], recency = KEYS[keysAt + 2],
    dropped = KEYS[keysAt + 3], head = head, json = json, notice = { '', start = idOf(head.era, head.count) },
  }
  local name = nameOf(log)
  if name:sub(1, 1) ~= '/' then log.name = name end
  -- An append to an application's log brings settings only for creating it.
  return (isPublic(log) or packed:find(json, 1, true)) and log
end

local time = struct.pack('>I${TIME_BYTES}', now)

-- Returns whether the entry was appended. If not, no reader or writer can tell that it was tried.
local function append(log, json, mark, onceKey, once, entry)
  local head, latest = log.head
  if json ~= log.json and not isPublic(log) or once and recall(onceKey, once) or
    #entry + (head.retains == 1 and 0 or head.bytes) > bytesMax then return false end
  if mark then
    if not head.producerWrites then return false end
    latest = redis.call('HGET', log.producers, mark.id)
    latest = latest and cjson.decode(latest)
    local sequence = latest and latest[1] == mark.epoch and latest[2] or -1
    if latest and latest[1] > mark.epoch or sequence >= mark.sequence or sequence < mark.previous then return false end
  end
  -- Redis may have evicted any of the log's keys.
  if latest then
    if redis.call('ZADD', log.recency, 'XX', 'CH', whole(head.producerWrites + 1), mark.id) == 0 then return false end
  elseif head.producerWrites and redis.call('EXISTS', log.producers, log.recency) < 2 then
    return false
  end
  local id = idOf(head.era, head.count + 1)
  if redis.pcall('XADD', log.entries, 'NOMKSTREAM', id, 'e', time .. entry) ~= id then return false end
  if head.kept == 0 then head.oldestTime = now end
  head.count, head.kept, head.bytes, head.lastTime = head.count + 1, head.kept + 1, head.bytes + #entry, now
  if #entry > head.longest then head.longest = #entry end
  local channel = registry and reportedChannel(log)
  if channel then report('${KINDS.kept}', channel, string.format('%016d_%016d', head.era, head.count), entry) end
  if mark then
    if not latest then redis.call('ZADD', log.recency, whole(head.producerWrites + 1), mark.id) end
    remember(log, mark, latest, id)
  end
  if once then rememberOnce(onceKey, once, now, id) end
  local notice = log.notice
  notice[#notice + 1] = struct.pack('>I${LENGTH_BYTES}', #entry)
  notice[#notice + 1] = entry
  return true
end

local function save(log)
  local head, notice, json = log.head, log.notice, log.json
  local ttlMs, fullness = head.ttlMs, head.retains * math.max((head.kept - head.notices) / head.entriesMax,
    head.bytes / math.min(head.bytesMax, bytesMax), (now - head.oldestTime) / head.ageMs)
  local isTrimmed = fullness > ${TRIM_FACTOR} or fullness > 1 and head.count % ${TRIM_ENTRIES} < (#notice - 1) / 2
  local isRenewed = ttlMs > 0 and head.expiry < now + ttlMs
  saveCounters(log)
  if isTrimmed or isRenewed then
    head = cmsgpack.unpack(redis.call('GET', log.key))
    log.head = head
    trim(log)
    if isRenewed then head.expiry = math.ceil(now + ttlMs * ${1 + EXPIRY_SLACK}) end
    saveHead(log)
    if isRenewed then saveExpiry(log) end
  end
  if isPublic(log) then return redis.call(call.publish, log.key, whole(ttlMs > 0 and math.min(head.expiry - now, 1e9) or -1)) end
  notice[1] = ${NOTICE_HEAD}
  redis.call(call.publish, log.key, table.concat(notice))
end

for bucket = 1, bucketCount do
  local eraFloor, appendCount
  eraFloor, appendCount, at = struct.unpack('>dd', numbers, at)
  call.generation, latestEra, EXPIRIES = generations[bucket], math.max(latestEra, eraFloor), KEYS[expiriesAt + bucket]
  BACKLOGS, registry, isRegistryChanged, hasFirstEvent = KEYS[backlogsAt + bucket], nil, false, false
  if not hasBacklogs then registry = false end
  local logs, isOrdinary = {}, call.generation and backlogs() ~= nil
  for _ = 1, appendCount do
    local index, json, producer, epoch, sequence, previous, checksum, onceKey, once, onceChecksum, entry
    index, json, producer, epoch, sequence, previous, checksum, onceKey, once, onceChecksum, entry, at =
      struct.unpack('>dddddddddddc0', numbers, at)
    local log = isOrdinary and (logs[index] or open(index, eraFloor, ARGV[json]))
    isOrdinary = log and append(log, ARGV[json],
      producer > 0 and { id = ARGV[producer], epoch = epoch, sequence = sequence, previous = previous, checksum = checksum },
      KEYS[onceKey], once > 0 and { key = ARGV[once], checksum = onceChecksum }, entry)
    if isOrdinary then logs[index] = log end
    answer[#answer + 1] = isOrdinary and log.head.era or 0
    answer[#answer + 1] = isOrdinary and log.head.count or 0
  end
  for _, log in pairs(logs) do save(log) end
  saveBacklogs()
end
return answer
`;
