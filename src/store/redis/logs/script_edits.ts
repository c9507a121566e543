/**
 * The part of the script that deletes messages. A stream cannot change an entry, and `XDEL` and `XTRIM` only mark most
 * entries as deleted. So `head.erased` first hides the messages, and `wipe` then copies the stream without them, in
 * short steps. The copies are numbered: `head.wipes` are complete, and `head.wipeGoal` are needed. The latest
 * has no trace of what the history had dropped up to `head.cleanFrom1`.
 */
import { NOTICE } from "../../log/deletions.ts";
import { KINDS } from "../../log/events.ts";
import { CLEARED_MS } from "../../log/store.ts";
import { TIME_BYTES } from "../calls/keys.ts";

const STEP_ENTRIES = 1_024;
const STEP_BYTES = 1_048_576;
/** A copy that nobody continues is dropped after this many milliseconds. */
const SPARE_MS = 30_000;

export const EDITS: string = `
-- Adds an entry of any kind. Its value begins with its time.
local function put(log, value)
  local head, size = log.head, #value - ${TIME_BYTES}
  if head.kept == 0 then head.oldestTime = struct.unpack('>I${TIME_BYTES}', value) end
  head.count, head.kept, head.longest = head.count + 1, head.kept + 1, math.max(head.longest, size)
  redis.call('XADD', log.entries, idOf(head.era, head.count), 'e', value)
  local counter = not log.name and deletionIn(value)
  if counter then
    head.notices = head.notices or 0
    head[counter] = (head[counter] or 0) + 1
  else
    head.bytes = head.bytes + size
  end
end

local function notify(log, offsets)
  renewEra(log.head)
  put(log, struct.pack('>I${TIME_BYTES}', now) .. string.char(${NOTICE}) .. table.concat(offsets, ' '))
  log.head.lastTime, log.isNews = now, true
  touch(log)
  local channel = reportedChannel(log)
  for index = 1, channel and math.max(#offsets, 1) or 0 do report('${KINDS.deleted}', channel, offsets[index] or '', '') end
end

local function edited(head, deleted)
  return { written(head.settings and 'done' or 'not-found', head), deleted, head.wipeGoal or 0 }
end

local function writtenAt(head)
  local ttlMs = head.settings.ttlMs
  return math.max(head.lastTime, ttlMs and head.expiry and math.min(head.expiry - ttlMs, now) or 0)
end

local function demandWipe(log)
  local head = log.head
  -- A copy that is under way may have the messages already.
  head.wipeGoal, log.isChanged = (head.wipes or 0) + (head.wipedTo and 2 or 1), true
end

function steps.erase(log, step)
  local head, offsets = log.head, {}
  if not head.settings then return edited(head, 0) end
  trim(log)
  if #step.ids == 0 and head.cleanFrom1 == head.first then return edited(head, 0) end
  demandWipe(log)
  for index, id in ipairs(step.ids) do
    local entry = not (head.erased and head.erased[id]) and redis.call('XRANGE', log.entries, id, id)[1]
    if entry and not deletionIn(entry[2][2]) then
      head.erased = head.erased or {}
      head.erased[id] = head.wipeGoal
      head.tombstones, head.bytes = (head.tombstones or 0) + 1, head.bytes - #entry[2][2] + ${TIME_BYTES}
      table.insert(offsets, step.offsets[index])
    end
  end
  if #offsets > 0 then notify(log, offsets) end
  return edited(head, #offsets)
end

function steps.clear(log, step)
  local head = log.head
  if not head.settings then return edited(head, 0) end
  trim(log)
  local deleted = messagesOf(head)
  redis.call('UNLINK', log.entries, log.dropped, KEYS[step.spare])
  head.first, head.kept, head.bytes, head.tombstones, head.notices = idOf(head.era, head.count), 0, 0, 0, 0
  head.erased, head.wipeGoal, head.wipedTo, head.lingerMark = nil, nil, nil, nil
  if not head.settings.ttlMs then
    head.settings.ttlMs = ${CLEARED_MS}
    head.settings.json = head.settings.json:sub(1, -2) .. ',"ttlMs":${CLEARED_MS}}'
  end
  notify(log, {})
  return edited(head, deleted)
end

function steps.configure(log, step)
  local head = log.head
  if not head.settings then return edited(head, 0) end
  trim(log)
  local time, kept = writtenAt(head), head.kept
  head.settings, log.isNews = step.settings, true
  touch(log, time)
  trim(log)
  if head.kept < kept then demandWipe(log) end
  return edited(head, 0)
end

function steps.trim(log, step)
  local head = log.head
  if not head.settings then return edited(head, 0) end
  local function isCovered(id)
    local era, count = id:match('(%d+)-(%d+)')
    return tonumber(era) < step.era or tonumber(era) == step.era and tonumber(count) <= step.count
  end
  if not isCovered(head.first) then return edited(head, 0) end
  walk(log, 'XRANGE', '(' .. head.first, head.kept, function(id, value)
    head.oldestTime = struct.unpack('>I${TIME_BYTES}', value)
    if not isCovered(id) then return true end
    head.first, head.kept, head.bytes = id, head.kept - 1, head.bytes - #value + ${TIME_BYTES}
  end)
  redis.call('XTRIM', log.entries, 'MAXLEN', whole(head.kept))
  -- What Redis has evicted is no longer wanted either.
  head.isCut, log.isChanged, log.isNews = nil, true, true
  return edited(head, 0)
end

-- Answers with 1 if the copy with the number step.goal is complete.
function steps.wipe(log, step)
  local head, spare = log.head, KEYS[step.spare]
  if not head.wipeGoal or (head.wipes or 0) >= step.goal then return 1 end
  if not head.wipedTo or redis.call('EXISTS', spare) == 0 then
    redis.call('UNLINK', spare)
    head.wipedTo, head.wipedFrom1 = head.first, head.first
  end
  local bytes = 0
  walk(log, 'XRANGE', '(' .. head.wipedTo, ${STEP_ENTRIES}, function(id, value)
    redis.call('XADD', spare, id, 'e', value)
    head.wipedTo, bytes = id, bytes + #value
    return bytes > ${STEP_BYTES}
  end)
  -- This work counts like reading, so that one call does not block Redis for long.
  readBytes, log.isChanged = readBytes + 4 * bytes, true
  if bytes > 0 and head.wipedTo ~= idOf(head.era, head.count) then
    redis.call('PEXPIRE', spare, ${SPARE_MS})
    return 0
  end
  if redis.call('EXISTS', spare) == 1 then
    redis.call('XTRIM', spare, 'MAXLEN', whole(head.kept))
    redis.call('RENAME', spare, log.entries)
    redis.call('PERSIST', log.entries)
  else
    redis.call('UNLINK', log.entries)
  end
  head.wipes, head.cleanFrom1 = (head.wipes or 0) + 1, head.wipedFrom1
  head.wipedTo, head.wipedFrom1 = nil, nil
  for id, goal in pairs(head.erased or {}) do
    if goal <= head.wipes then head.erased[id] = nil end
  end
  if head.wipes >= head.wipeGoal then head.erased, head.wipeGoal = nil, nil end
  return head.wipes >= step.goal and 1 or 0
end
`;
