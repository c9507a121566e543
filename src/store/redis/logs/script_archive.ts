/** The part of the script that surveys, exports and loads logs: see archive.ts. */
import { TIME_BYTES } from "../calls/keys.ts";
import { MOVE } from "./script_move.ts";

/** The version of the value of a bucket's key `restore`. */
const HOLD_FORMAT = 1;
const SCAN_KEYS = 2_000;

export const ARCHIVE: string = `
function steps.unindexed(_, step) return redis.call('GET', KEYS[step.own]) and 0 or epoch end

-- A later epoch may have lost what the search has entered. If Redis is full, the next node searches again.
function steps.indexed(_, step)
  if step.epoch == epoch then redis.pcall('SET', KEYS[step.own], '') end
  return 0
end

function steps.scan(_, step)
  local found = redis.call('SCAN', step.cursor, 'MATCH', step.pattern, 'COUNT', ${SCAN_KEYS})
  return { cursor = found[1], keys = #found[2] > 0 and found[2] or nil }
end

-- Also corrects the index of histories, which lacks those of earlier releases, and has those that have expired.
function steps.summarize(log, step)
  local head = log.head
  if not head.settings then
    redis.call('ZREM', HISTORIES, nameOf(log))
    return 0
  end
  if not log.name then redis.call('ZADD', HISTORIES, 0, nameOf(log)) end
  if step.bytesMax and head.bytes > step.bytesMax then
    shed(log, step.bytesMax)
    log.isUrgent, log.mayEmpty = true, true
  end
  trim(log)
  return {
    head.settings.json, messagesOf(head), head.bytes, head.lastTime, head.wipeGoal or 0, head.first,
    idOf(head.era, head.count), head.cleanFrom1 or '',
  }
end

function steps.export(log, step)
  local answer, head, producers = steps.read(log, step), log.head, {}
  if not head.settings then return answer end
  for index, id in ipairs(head.producerWrites and redis.call('ZRANGE', log.recency, 0, -1) or {}) do
    producers[index] = { id, redis.call('HGET', log.producers, id) }
    readBytes = readBytes + 256
  end
  answer.producers, answer.order = #producers > 0 and producers or nil, head.order
  answer.writtenAt, answer.isHeld = writtenAt(head), head.holdMs ~= nil and not head.isClosed
  return answer
end

local function holds(step) return hold and hold.token == step.token end
-- A server that has restarted or was promoted may lack pieces that it has acknowledged.
local function isIntact(step) return holds(step) and hold.generation == whole(call.generation) end

local function setHold(token, isClaimed)
  hold = { format = ${HOLD_FORMAT}, token = token, generation = whole(call.generation), isClaimed = isClaimed }
  redis.call('SET', RESTORE, cjson.encode(hold))
  return 'done'
end

function steps.holding() return not hold and 'free' or hold.isClaimed and 'claimed' or 'held' end
function steps.hold(_, step) return setHold(step.token, hold and hold.isClaimed) end

-- A backup lacks what was written after it.
function steps.claim(_, step)
  if not isIntact(step) then return 'fenced' end
  recordLoss(math.max(now, epoch))
  saveBoundaries()
  return setHold(step.token, true)
end

function steps.release(_, step)
  if hold and not holds(step) then return 'fenced' end
  redis.call('DEL', RESTORE)
  hold = false
  return 'done'
end

function steps.unload(log, step)
  if not holds(step) then return 'fenced' end
  clear(log)
  return 'done'
end

local function loadProducers(log, producers)
  if log.head.producerWrites then redis.call('UNLINK', log.recency, log.producers) end
  for index, producer in ipairs(producers) do
    redis.call('ZADD', log.recency, index, producer[1])
    redis.call('HSET', log.producers, producer[1], producer[2])
  end
  log.head.producerWrites = #producers > 0 and #producers or nil
end

function steps.load(log, step)
  if not holds(step) then return 'fenced' end
  if isOutOfMemory then return 'full' end
  if step.head then
    clear(log)
    log.head, log.isNew, log.isChanged = step.head, true, true
    loadProducers(log, step.producers)
  end
  local head, at = log.head, step.at
  if not head.settings or step.from > head.count + 1 then return 'gap' end
  if step.from > head.count then
    for index, size in ipairs(step.sizes) do
      head.era = step.era
      put(log, struct.pack('>I${TIME_BYTES}', step.times[index]) .. newBytes:sub(at + 1, at + size))
      at = at + size
    end
  end
  log.isChanged = true
  if head.bytes > call.bytesMax then return 'full' end
  -- The log must not expire while it is being loaded.
  if step.isLast and head.writtenAt then
    touch(log, head.writtenAt)
    head.writtenAt, log.isNews = nil, true
  end
  return 'done'
end
${MOVE}`;
