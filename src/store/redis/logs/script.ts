/**
 * The Lua script that runs all steps of one call atomically. ../README.md describes the keys, and steps.ts the steps.
 *
 * A part's KEYS are those of its bucket, of each log, of single steps, and of the backlogs. ARGV[1] is the call as JSON, and
 * ARGV[2] has the bytes of all new entries. A part returns its answers as JSON, and the bytes of the entries that it has read.
 * Redis does not undo a script that fails, so everything that can be refused is tried before the first change.
 */
import { KINDS } from "../../log/events.ts";
import { EARLY_STOP_MS, EARLY_STOPS_MAX, PRODUCER_IDLE, PRODUCER_LOST } from "../../log/store.ts";
import { HISTORY_SHARE_BYTES_MIN, SHED_BYTES } from "../calls/crowding.ts";
import { BUCKETS, TIME_BYTES } from "../calls/keys.ts";
import { NOTICES } from "./notice.ts";
import { ARCHIVE } from "./script_archive.ts";
import { BACKLOG_STEPS, RECORDING } from "./script_backlogs.ts";
import { EDITS } from "./script_edits.ts";
import { EDITED_FORMAT, FORMAT } from "./script_head.ts";
import { scriptWith } from "../calls/script_start.ts";
import { UPKEEP } from "./script_upkeep.ts";
import { LOSS_CHECKS } from "../losses/script_loss_check.ts";

/** How many names of expired logs each new log removes from the index. */
const SWEPT_NAMES_MAX = 8;

const LOGS = `
local function isEraOver(head) return head.generation ~= call.generation or head.era < boundaries.eraFloor end

local function clear(log)
  redis.call('UNLINK', log.key, log.entries, log.producers, log.recency, log.dropped)
  redis.call('ZREM', EXPIRIES, nameOf(log))
  if log.name then
    redis.call('ZREM', NAMES, log.name)
  elseif log.head.settings then
    redis.call('ZREM', HISTORIES, nameOf(log))
  end
  log.head, log.evicted = {}, nil
end

local function sweepNames()
  local names = redis.call('ZRANGEBYSCORE', EXPIRIES, '-inf', whole(now), 'LIMIT', 0, ${SWEPT_NAMES_MAX})
  if #names == 0 then return end
  redis.call('ZREM', NAMES, unpack(names))
  redis.call('ZREM', EXPIRIES, unpack(names))
end

-- Returns when an open log fails, and why. A producer gets its full time after this node had lost Redis.
local function failureOf(head)
  if not head.settings or head.isClosed then return end
  local idleAt = head.settings.idleMs and head.lastTime + head.settings.idleMs
  local lostAt = head.holdMs and math.max(head.heldAt, now - call.steadyMs) + head.holdMs
  local time = earlier(idleAt, lostAt)
  return time, time == lostAt and '${JSON.stringify(PRODUCER_LOST)}' or '${JSON.stringify(PRODUCER_IDLE)}'
end

-- Returns in how many milliseconds the log changes without a write, or -1.
local function dueInMs(head)
  local time = earlier(failureOf(head), head.expiry)
  return time and math.max(math.min(time - now, 1e9), 0) or -1
end

local function isStopRequested(log)
  if log.head.settings then return log.head.isStopRequested end
  return tonumber(redis.call('ZSCORE', STOPS, log.key) or 0) > now or nil
end

-- Redis may evict any key that has an expiry. The index has none, so it tells an evicted log from an expired one.
local function noteEvictions(log)
  local head = log.head
  if not head.settings then
    local expiry = tonumber(redis.call('ZSCORE', EXPIRIES, nameOf(log)) or 0)
    log.evicted = expiry > now and expiry or nil
    if expiry > 0 and expiry <= now and not log.name then redis.call('ZREM', EXPIRIES, nameOf(log)) end
    if redis.call('UNLINK', log.entries, log.producers, log.recency) > 0 then hasFoundEviction = true end
    return
  end
  local lacksEntries = head.kept > 0 and redis.call('EXISTS', log.entries) == 0
  local lacksProducers = head.producerWrites and redis.call('EXISTS', log.producers, log.recency) < 2
  if lacksEntries then
    head.first, head.kept, head.bytes, head.isCut = idOf(head.era, head.count), 0, 0, true
    head.tombstones, head.notices, head.erased, head.wipedTo = nil, head.notices and 0, nil, nil
  end
  if lacksProducers then
    redis.call('UNLINK', log.producers, log.recency)
    head.producerWrites = nil
  end
  if lacksEntries or lacksProducers then
    head.generation, log.isChanged, log.isNews, hasFoundEviction = nil, true, true, true
  end
end

-- Makes the next trim() shorten a history. If that is urgent, what it drops does not linger.
local function shed(log, bytesMax)
  log.bytesMax, log.isChanged, shedName = math.min(bytesMax, log.bytesMax or bytesMax), true, nameOf(log)
  log.isUrgent = call.isTight
end

local logs
local function logAt(index)
  local log, isFirstUse = logs[index], not logs[index]
  if isFirstUse then
    local at = 5 * index + 3
    local packed = redis.call('GET', KEYS[at])
    local head = packed and cmsgpack.unpack(packed) or {}
    -- A table that gets its fields one by one is copied several times.
    log = {
      name = call.names[index], key = KEYS[at], entries = KEYS[at + 1], producers = KEYS[at + 2], recency = KEYS[at + 3],
      dropped = KEYS[at + 4], head = head, storedExpiry = head.expiry, isChanged = false, isNews = false,
    }
    logs[index] = log
  end
  if (log.head.format or ${FORMAT}) > ${EDITED_FORMAT} then return end
  if log.head.expiry and log.head.expiry <= now then clear(log) end
  if isFirstUse then
    noteEvictions(log)
    if call.shareBytes and not log.name and (log.head.bytes or 0) > call.shareBytes and messagesOf(log.head) > 1 then
      shed(log, math.max(log.head.bytes - ${SHED_BYTES}, call.shareBytes))
    end
  end
  local failsAt, failure = failureOf(log.head)
  if failsAt and failsAt <= now then
    log.head.isClosed, log.head.failure, log.isChanged, log.isNews = true, failure, true, true
  end
  return log
end

local function save(log)
  local head = log.head
  if head.settings and log.isChanged then trim(log) end
  if log.isChanged and next(head) then
    saveHead(log)
    if head.expiry or log.storedExpiry then saveExpiry(log) end
    if log.isNew then redis.call('ZADD', log.name and NAMES or HISTORIES, 0, nameOf(log)) end
  end
end
`;

const APPENDS = `
local steps = {}

local function written(outcome, head, producer)
  return { outcome, head.settings and idOf(head.era, head.count) or '', head.isClosed or false, producer }
end

local function touch(log, time)
  local settings = log.head.settings
  local expiry = earlier(settings.ttlMs and (time or now) + settings.ttlMs, settings.expiresAt)
  log.head.expiry, log.isChanged = expiry and math.ceil(math.max(expiry, 1)), true
end

-- Compares bytes, because the operator < follows the locale of the server.
local function sortsAfter(a, b)
  for at = 1, math.min(#a, #b) do
    if a:byte(at) ~= b:byte(at) then return a:byte(at) > b:byte(at) end
  end
  return #a > #b
end

-- Returns why an append is refused, and the latest append of its producer.
local function refusalOf(log, step)
  local head, mark = log.head, step.producer
  local settings = head.settings or step.settings
  if not settings then return 'not-found' end
  local known = mark and head.producerWrites and redis.call('HGET', log.producers, mark.id) or nil
  local sequence = -1
  if known then
    local knownEpoch, knownSequence, first = unpackProducer(known)
    if knownEpoch > mark.epoch then return 'fenced', known end
    if knownEpoch == mark.epoch then sequence, mark.first = knownSequence, first end
    if sequence >= mark.sequence then return 'duplicate', known end
  end
  if head.isClosed then return 'closed', known end
  if step.mediaType and step.mediaType ~= settings.mediaType then return 'wrong-type' end
  if mark and sequence < mark.previous then return 'gap', known end
  if step.holdMs and mark and mark.claims and head.holdMs and not known then return 'held' end
  if step.order and head.order and not sortsAfter(step.order, head.order) then return 'out-of-order' end
  if step.makesRoom then return end
  if step.replacesSettings then settings = step.settings or settings end
  if isOutOfMemory and (#step.sizes > 0 or not head.settings) then return 'full' end
  if #step.sizes > 0 and step.bytes + (settings.retain and 0 or head.bytes or 0) > call.bytesMax then return 'full' end
end

local function begin(log, step)
  local isStopped, era, evicted = isStopRequested(log), newEra(0), log.evicted
  if isStopped then redis.call('ZREM', STOPS, log.key) end
  clear(log)
  sweepNames()
  -- An append to an evicted log continues it, so its entries must not look like the first ones.
  local isCut = evicted and log.name and step.kind == 'append' or nil
  local count = isCut and 1 or 0
  log.head = {
    settings = step.settings, isStopRequested = isStopped, createdAt = now, lastTime = now, evicted = evicted, isCut = isCut,
    generation = call.generation, era = era, count = count, first = idOf(era, count), kept = 0, bytes = 0, longest = 0,
  }
  log.isNew, hasFoundEviction = true, hasFoundEviction or evicted
end

local function renewEra(head)
  if isEraOver(head) then head.generation, head.era = call.generation, newEra(head.era) end
end

local function addEntries(log, step)
  local head, at, time = log.head, step.at, struct.pack('>I${TIME_BYTES}', now)
  local channel = reportedChannel(log)
  renewEra(head)
  if head.kept == 0 then head.oldestTime = now end
  for _, size in ipairs(step.sizes) do
    head.count, head.longest = head.count + 1, math.max(head.longest, size)
    local entry = newBytes:sub(at + 1, at + size)
    redis.call('XADD', log.entries, idOf(head.era, head.count), 'e', time .. entry)
    if channel then report('${KINDS.kept}', channel, string.format('%016d_%016d', head.era, head.count), entry) end
    at = at + size
  end
  head.kept, head.bytes, head.lastTime = head.kept + #step.sizes, head.bytes + step.bytes, now
end

function steps.append(log, step)
  if not log.name and backlogs() == nil then return false end
  if step.once then
    local checksum, id = recall(KEYS[step.own], step.once)
    if checksum then return written('duplicate', log.head, string.format('[0,0,%d,"%s"]', checksum, id)) end
  end
  local refusal, known = refusalOf(log, step)
  if refusal then return written(refusal, log.head, known) end
  if not log.head.settings then
    begin(log, step)
  elseif step.replacesSettings and step.settings and step.settings.json ~= log.head.settings.json then
    trim(log)
    log.head.settings, log.isNews = step.settings, true
  end
  local head = log.head
  log.isNews = not carry(log, step)
  if call.isTight and not log.name and head.bytes > 0 and head.bytes + step.bytes > ${HISTORY_SHARE_BYTES_MIN} then
    shed(log, math.max(head.bytes, ${HISTORY_SHARE_BYTES_MIN}))
  end
  if #step.sizes > 0 then addEntries(log, step) end
  local mark = step.producer
  if mark then
    head.producerWrites = (head.producerWrites or 0) + 1
    redis.call('ZADD', log.recency, whole(head.producerWrites), mark.id)
    remember(log.producers, log.recency, mark.id, mark.epoch, mark.sequence, mark.checksum, idOf(head.era, head.count), mark.first)
  end
  if step.once then rememberOnce(KEYS[step.own], step.once, now, idOf(head.era, head.count)) end
  if step.holdMs then head.holdMs, head.heldAt = step.holdMs, now end
  if step.closes then head.isClosed, head.failure, head.closedAt = true, step.failure, now end
  head.order = step.order or head.order
  touch(log)
  return written('done', head)
end
`;

const WRITES = `
function steps.create(log, step)
  return log.head.settings and written('exists', log.head) or steps.append(log, step)
end

function steps.touch(log)
  if not log.head.settings then return written('not-found', log.head) end
  touch(log)
  return written('done', log.head)
end

function steps.stop(log)
  local head = log.head
  if head.settings then
    head.isStopRequested, log.isChanged = true, true
  elseif not isStopRequested(log) then
    if isOutOfMemory then return written('full', head) end
    redis.call('ZREMRANGEBYSCORE', STOPS, '-inf', whole(now))
    redis.call('ZREMRANGEBYRANK', STOPS, 0, -${EARLY_STOPS_MAX / BUCKETS})
    redis.call('ZADD', STOPS, whole(now + ${EARLY_STOP_MS}), log.key)
  end
  log.isNews = true
  return written('done', head)
end

function steps.delete(log)
  if not log.head.settings then
    redis.call('ZREM', STOPS, log.key)
    if log.evicted then clear(log) end
    return written('not-found', log.head)
  end
  clear(log)
  log.isNews = true
  return written('done', log.head)
end
`;

const READS = `
-- Passes on the lingering entries after the step's id, until visit returns true. Returns the position before them, if any.
local function walkLingering(log, step, visit)
  local start, at = nil, step.id
  repeat
    local found = redis.call('XRANGE', log.dropped, '(' .. at, '+', 'COUNT', 1)[1]
    if not found then break end
    local run = cmsgpack.unpack(found[2][2])
    if at == '0-0' and string.find(run[1], '%-0$') then at = run[1] end
    local before = run[1]
    for index = 2, #run, 2 do
      if before == at then
        start, at = start or at, run[index]
        if visit(at, run[index + 1]) then return start end
      end
      before = run[index]
    end
  until at ~= before
  return start
end

function steps.read(log, step)
  local head = log.head
  local answer = { isStopRequested = isStopRequested(log), dueInMs = dueInMs(head), evicted = head.evicted or log.evicted }
  if not head.settings then return answer end
  answer.isCut = log.name and not head.settings.retain and head.isCut or nil
  if log.name then
    answer.isIntact = head.createdAt >= boundaries.lostAt or
      head.isClosed and (head.closedAt or head.lastTime) < boundaries.lostAt or false
  end
  trim(log)
  local last, ids, sizes, count, bytes, partsAt = idOf(head.era, head.count), {}, {}, 0, 0, #readParts
  local function take(id, value)
    bytes = bytes + #value - ${TIME_BYTES}
    if count > 0 and bytes > step.bytesMax then return true end
    count, readBytes = count + 1, readBytes + #value
    ids[count], sizes[count], readParts[partsAt + count] = id, #value, value
  end
  local function newest(from)
    if from == '+' then return last end
    local entry = redis.call('XREVRANGE', log.entries, from, '-', 'COUNT', 1)[1]
    return entry and entry[1] or head.first
  end
  if step.isBackward then
    local from = step.id and '(' .. step.id or '+'
    -- Redis refuses a range that ends before the lowest id.
    if step.id == '0-0' then from = step.id end
    walk(log, 'XREVRANGE', from, step.limit, take)
    answer.start = count == head.kept and head.first or newest(count > 0 and '(' .. ids[count] or from)
  else
    answer.start = not step.id and head.first or step.id == last and last or newest(step.id)
    local lingering = step.isLive and step.id and step.id ~= answer.start and walkLingering(log, step, function(id, value)
      return count >= step.limit or take(id, value)
    end)
    if lingering then answer.start = lingering
    elseif answer.start ~= last then walk(log, 'XRANGE', '(' .. answer.start, step.limit, take) end
  end
  if count > 0 then
    answer.sizes, answer.ids = sizes, count > 1 and ids[1]:match('%d+') == ids[count]:match('%d+') and { ids[1] } or ids
  end
  answer.log = {
    head.settings.json, head.isClosed or false, head.failure or 'null', head.first, last, messagesOf(head), head.bytes,
    head.createdAt,
  }
  answer.appendedAt, answer.order = head.lastTime, head.order
  return answer
end

function steps.probe() return 0 end

function steps.list(_, step)
  local names, from = {}, step.from
  -- No name has the byte 255, because names are UTF-8.
  local to = '(' .. step.prefix .. string.char(255)
  repeat
    local page = redis.call('ZRANGEBYLEX', step.ofHistories and HISTORIES or NAMES, from, to, 'LIMIT', 0, step.limit)
    for _, name in ipairs(page) do
      if step.ofHistories or tonumber(redis.call('ZSCORE', EXPIRIES, name) or now + 1) > now then
        table.insert(names, name)
      else
        redis.call('ZREM', NAMES, name)
        redis.call('ZREM', EXPIRIES, name)
      end
      from = '(' .. name
    end
  until #page < step.limit or #names >= step.limit
  return { names = #names > 0 and names or nil }
end
`;

const RUN = `
-- Redis creates all functions of a script anew for each call, so these wait until a step needs one.
local function defineRareSteps()
${EDITS}${LOSS_CHECKS}${ARCHIVE}${BACKLOG_STEPS}
end

local function run(step)
  if not steps[step.kind] then defineRareSteps() end
  if not step.log then return steps[step.kind](nil, step) end
  if hold and not step.passesHold then return 'restoring' end
  local log = logAt(step.log)
  return log and steps[step.kind](log, step) or false
end

function open()
  logs, BACKLOGS, registry, isRegistryChanged, hasFirstEvent = {}, KEYS[#KEYS], nil, false, false
  return run
end

function close()
  for _, log in pairs(logs) do save(log) end
  for _, log in pairs(logs) do announce(log) end
  saveBacklogs()
end
`;

export const SCRIPT: string = scriptWith(
  UPKEEP + LOGS + NOTICES + RECORDING + APPENDS + WRITES + READS + RUN,
);
