/** What the full script and the short one both do to a log after an append: its retention, producers and expiry. */
import { NOTICE, TOMBSTONE } from "../../log/deletions.ts";
import { LINGER_BYTES_MAX, LINGER_MS, PASSING_PRODUCER_MS, PRODUCERS_MAX } from "../../log/store.ts";
import { TIME_BYTES } from "../calls/keys.ts";
import { HEADS } from "./script_head.ts";

/** How many entries, and how many of their bytes, the script loads at once. */
const PAGE_ENTRIES_MAX = 512;
const PAGE_BYTES_MAX = 1_048_576;
/** What an entry that lingers counts besides its content. */
const LINGERING_BYTES = 48;

export const UPKEEP: string = `${HEADS}
local function newEra(after)
  latestEra = math.max(latestEra, after) + 1
  return latestEra
end

local function nameOf(log) return log.key:sub(#EXPIRIES - #'expiries' + #'head:' + 1) end

-- Calls visit with the id and the value of up to limit entries, until it returns true.
local function walk(log, command, from, limit, visit)
  local erased = log.head.erased
  while limit > 0 do
    local size = math.min(limit, ${PAGE_ENTRIES_MAX}, math.ceil(${PAGE_BYTES_MAX} / (log.head.longest + 1)))
    local page = redis.call(command, log.entries, from, command == 'XRANGE' and '+' or '-', 'COUNT', size)
    for _, entry in ipairs(page) do
      local id, value = entry[1], entry[2][2]
      if erased and erased[id] then value = value:sub(1, ${TIME_BYTES}) .. string.char(${TOMBSTONE}) end
      if visit(id, value) then return end
    end
    if #page < size then return end
    from, limit = '(' .. page[size][1], limit - size
  end
end

-- Keeps a run of dropped entries for live readers: the id before them, and then the id and the value of each. When the
-- runs since the last mark are old or long enough, the ones before that mark go, and so does everything after a pause.
local function linger(log, run, bytes)
  local head = log.head
  local mark = head.lingerMark
  if not mark or now - mark.time >= ${LINGER_MS} or mark.bytes + bytes > (call.lingerBytes or ${LINGER_BYTES_MAX}) / 2 then
    if mark then redis.call('XTRIM', log.dropped, 'MINID', mark.id) end
    mark = { id = head.first, time = now, bytes = 0 }
  end
  head.lingerMark, mark.bytes = mark, mark.bytes + bytes
  redis.call('XADD', log.dropped, head.first, 'e', cmsgpack.pack(run))
  redis.call('PEXPIRE', log.dropped, ${LINGER_MS})
end

local function messagesOf(head) return head.kept - (head.tombstones or 0) - (head.notices or 0) end

-- Returns the counter of the head that an entry belongs to, unless it is a message.
local function deletionIn(value)
  local kind = value:byte(${TIME_BYTES + 1})
  return kind == ${TOMBSTONE} and 'tombstones' or kind == ${NOTICE} and 'notices'
end

-- The producers of a history are clients, which repeat a publication only for a while. A producer's record has no time.
-- So the head has a checkpoint, with a time and the count of the producers' writes at that time.
local function forgetProducers(log)
  local head = log.head
  local checkpoint, count = head.checkpoint1, head.producerWrites
  if now - head.lastTime < ${PASSING_PRODUCER_MS} then
    if checkpoint and checkpoint[2] <= count and now - checkpoint[1] < ${PASSING_PRODUCER_MS} then return end
    count = checkpoint and checkpoint[2] <= count and checkpoint[2] or 0
  end
  log.isChanged, head.checkpoint1 = true, { now, head.producerWrites }
  if count == head.producerWrites then
    redis.call('UNLINK', log.producers, log.recency)
    head.producerWrites, head.checkpoint1 = nil, nil
  elseif count > 0 then
    local ids = redis.call('ZRANGEBYSCORE', log.recency, '-inf', whole(count))
    if #ids > 0 then redis.call('HDEL', log.producers, unpack(ids)) end
    redis.call('ZREMRANGEBYSCORE', log.recency, '-inf', whole(count))
  end
end

-- afterPause has the count and the bytes of entries that have just come after a pause. With it, only what was surplus
-- before the pause goes. That has stayed as long as it would have lingered, so it is not copied.
local function trim(log, afterPause)
  local head = log.head
  if head.producerWrites and not log.name then forgetProducers(log) end
  local retain = head.settings.retain
  if not retain then return end
  local lingers = not (log.name or isOutOfMemory or log.isUrgent or afterPause)
  local entriesMax, keptFrom = retain.entries or math.huge, now - (retain.ageMs or math.huge)
  local bytesMax = math.min(retain.bytes or math.huge, call.bytesMax, log.bytesMax or math.huge)
  local messagesMin = log.mayEmpty and 0 or 1
  if afterPause then
    entriesMax, messagesMin = entriesMax + afterPause.count, messagesMin + afterPause.count
    bytesMax, keptFrom = bytesMax + afterPause.bytes, keptFrom - ${LINGER_MS}
  end
  local function isSurplus()
    return head.kept - (head.notices or 0) > entriesMax or head.oldestTime < keptFrom or
      head.bytes > bytesMax and messagesOf(head) > messagesMin
  end
  local before, pageSize = head.kept, math.max(2, head.kept - (head.notices or 0) + 1 - (retain.entries or head.kept))
  while head.kept > 0 and isSurplus() do
    local kept, run, runBytes = head.kept, { head.first }, 0
    walk(log, 'XRANGE', '(' .. head.first, pageSize, function(id, value)
      head.oldestTime = struct.unpack('>I${TIME_BYTES}', value)
      if not isSurplus() then return true end
      if lingers then
        run[#run + 1] = id
        run[#run + 1] = value
        runBytes = runBytes + #value + ${LINGERING_BYTES - TIME_BYTES}
      end
      head.first, head.kept = id, head.kept - 1
      local counter = head.notices and deletionIn(value)
      if counter then head[counter] = head[counter] - 1 else head.bytes = head.bytes - #value + ${TIME_BYTES} end
      return #run > ${2 * PAGE_ENTRIES_MAX} or runBytes > ${PAGE_BYTES_MAX}
    end)
    if head.kept == kept then break end
    if lingers then linger(log, run, runBytes) end
    pageSize = math.min(2 * pageSize, ${PAGE_ENTRIES_MAX})
  end
  if head.kept == before then return end
  redis.call('XTRIM', log.entries, 'MAXLEN', whole(head.kept))
  log.isChanged = true
end

-- Returns the epoch, the sequence and the first checksum of a producer's record. That checksum is a text, with its comma.
local function unpackProducer(record)
  local epoch, sequence, first = record:match('^%[(%-?%d+),(%-?%d+),[^,]*,"[^"]*"(.*)%]')
  return tonumber(epoch), tonumber(sequence), first
end

-- The caller has put the producer last in the log's recency. first is from its earlier record in this epoch, if any.
local function remember(producers, recency, producer, epoch, sequence, checksum, id, first)
  if sequence == 0 then first = ',' .. whole(checksum) end
  local record = string.format('[%d,%d,%d,"%s"%s]', epoch, sequence, checksum, id, first or '')
  if redis.call('HSET', producers, producer, record) == 1 and redis.call('HLEN', producers) > ${PRODUCERS_MAX} then
    redis.call('HDEL', producers, redis.call('ZPOPMIN', recency)[1])
  end
end

-- Gives all keys of a log the expiry of its head, or none.
local function saveExpiry(log)
  local expiry = log.head.expiry and whole(log.head.expiry)
  local keys = log.head.producerWrites and { log.producers, log.recency } or {}
  table.insert(keys, log.entries)
  table.insert(keys, log.key)
  for _, key in ipairs(keys) do
    if expiry then redis.call('PEXPIREAT', key, expiry) else redis.call('PERSIST', key) end
  end
  if expiry then redis.call('ZADD', EXPIRIES, expiry, nameOf(log)) else redis.call('ZREM', EXPIRIES, nameOf(log)) end
end
`;
