/**
 * The parts of the script for ../../log/backlogs.ts and for `Append.once`. ../README.md describes the keys. `RECORDING`
 * is all that an append needs.
 */
import { CHANNELS_PREFIX } from "../../log/archive.ts";
import { EVENT_BYTES } from "../../log/backlogs.ts";
import { KINDS } from "../../log/events.ts";
import { ONCE_MAX, ONCE_MS } from "../../log/store.ts";
import { TIME_BYTES } from "../calls/keys.ts";

/** The version of a bucket's registry, and of its events and presence records. */
const FORMAT = 1;
/** How many events or presence records one step deletes at most. Lua's `unpack` takes fewer than 8,000. */
const STEP_ITEMS = 5_000;
/** An event is stored behind its time and its id, which is padded with spaces. */
export const ID_BYTES = 40;
const PREFIX_BYTES = TIME_BYTES + ID_BYTES;

export const RECORDING: string = `
local BACKLOGS, registry, isRegistryChanged, hasFirstEvent

-- Returns the backlogs by consumer, false if there is none, or nil if a newer release has stored them.
local function backlogs()
  if registry == nil then
    local packed = redis.call('HGET', BACKLOGS, 'registry')
    registry = packed and cmsgpack.unpack(packed)
  end
  if registry and registry.format > ${FORMAT} then return nil end
  return registry and registry.backlogs
end

local function fieldOf(backlog, position) return string.format('%s %d', backlog.name, position) end

local function uncount(backlog, field)
  local size = redis.call('HSTRLEN', BACKLOGS, field)
  if size == 0 then return end
  backlog.events, backlog.bytes = backlog.events - 1, backlog.bytes - size + ${PREFIX_BYTES - EVENT_BYTES}
end

-- Deletes the oldest events: up to a position, and while the backlog is too large. Returns whether that is complete.
local function shorten(backlog, position, bytesMax)
  local fields = {}
  while (backlog.first < position or backlog.bytes > bytesMax) and backlog.first < backlog.last and #fields < ${STEP_ITEMS} do
    backlog.first = backlog.first + 1
    fields[#fields + 1] = fieldOf(backlog, backlog.first)
    uncount(backlog, fields[#fields])
  end
  if #fields > 0 then redis.call('HDEL', BACKLOGS, unpack(fields)) end
  isRegistryChanged = true
  return #fields < ${STEP_ITEMS}
end

-- Without a prefix, the event gets the time and a new id.
local function enqueue(backlog, event, prefix)
  -- If acknowledgements were lost, the consumer takes the backlog for empty, and waits to be told.
  if backlog.generation ~= call.generation then
    backlog.generation, backlog.era, hasFirstEvent = call.generation, newEra(backlog.era), true
  end
  hasFirstEvent, isRegistryChanged = hasFirstEvent or backlog.first == backlog.last, true
  backlog.last, backlog.events, backlog.bytes = backlog.last + 1, backlog.events + 1, backlog.bytes + #event + ${EVENT_BYTES}
  prefix = prefix or struct.pack('>I${TIME_BYTES}', now) .. string.format('%016d_%03d_%019d', backlog.era, registry.bucket, backlog.last)
  redis.call('HSET', BACKLOGS, fieldOf(backlog, backlog.last), prefix .. event)
  -- In a crowded Redis, a shard above its share gives up twice as much as it has got.
  local size = #event + ${EVENT_BYTES}
  local bytesMax = math.min(backlog.bytesMax, math.max(call.shareBytes or math.huge, backlog.bytes - 3 * size, size))
  if backlog.bytes > bytesMax then shorten(backlog, 0, bytesMax) end
end

-- Each pattern is a list of the texts between its stars.
local function wants(backlog, kind, channel)
  if kind == '${KINDS.gap}' then return channel == '' or channel == backlog.name end
  if not backlog.kinds:find(kind, 1, true) then return false end
  if channel == '' then return true end
  for _, parts in ipairs(backlog.patterns) do
    local first, last = parts[1], parts[#parts]
    local at = channel:sub(1, #first) == first and #first
    for index = 2, #parts - 1 do
      at = at and select(2, channel:find(parts[index], at + 1, true))
    end
    if #parts == 1 and at == #channel then return true end
    if #parts > 1 and at and at <= #channel - #last and channel:sub(#channel - #last + 1) == last then return true end
  end
  return false
end

local function record(kind, channel, event)
  for _, backlog in pairs(registry.backlogs) do
    if wants(backlog, kind, channel) then enqueue(backlog, event) end
  end
end

-- Returns the channel of a history, if there are consumers.
local function reportedChannel(log)
  local name = not log.name and backlogs() and nameOf(log)
  return name and name:sub(1, ${CHANNELS_PREFIX.length}) == '${CHANNELS_PREFIX}' and name:sub(${
  CHANNELS_PREFIX.length + 1
})
end

local function report(kind, channel, text, rest)
  record(kind, channel, kind .. struct.pack('>I2', #channel) .. channel .. struct.pack('>I2', #text) .. text .. rest)
end

local function saveBacklogs()
  if not isRegistryChanged or not registry then return end
  redis.call('HSET', BACKLOGS, 'registry', cmsgpack.pack(registry))
  if hasFirstEvent then redis.call(call.publish, BACKLOGS, '') end
end

-- Returns the checksum and the id of the append that a history remembers for a key.
local function recall(key, once)
  local packed = redis.call('HGET', key, 'k' .. once.key)
  if not packed then return end
  local _, time, checksum, id = cmsgpack.unpack(packed)
  if time + ${ONCE_MS} > now then return checksum, id end
end

local function rememberOnce(key, once, time, id)
  local range = redis.call('HGET', key, 'range')
  local first, last = 1, 0
  if range then first, last = cmsgpack.unpack(range) end
  last = last + 1
  redis.call('HSET', key, 'k' .. once.key, cmsgpack.pack(last, time, once.checksum, id), whole(last), cmsgpack.pack(time, once.key))
  for _ = 1, 2 do
    local oldTime, oldKey = cmsgpack.unpack(redis.call('HGET', key, whole(first)))
    if first == last or last - first < ${ONCE_MAX} and oldTime + ${ONCE_MS} > now then break end
    -- The key may have been used again since.
    local latest = redis.call('HGET', key, 'k' .. oldKey)
    if latest and cmsgpack.unpack(latest) == first then redis.call('HDEL', key, 'k' .. oldKey) end
    redis.call('HDEL', key, whole(first))
    first = first + 1
  end
  redis.call('HSET', key, 'range', cmsgpack.pack(first, last))
  redis.call('PEXPIRE', key, ${ONCE_MS})
end
`;

export const BACKLOG_STEPS: string = `
local function eachEntry(step, visit)
  local at = step.at
  for _, size in ipairs(step.sizes) do
    visit(newBytes:sub(at + 1, at + size))
    at = at + size
  end
end

-- Returns the kind and the channel of an event, and its length without the rest.
local function parse(event)
  local channel, _, after = struct.unpack('>I2c0I2c0', event, 2)
  return event:sub(1, 1), channel, after - 1
end

-- Adds or withdraws a presence record. Returns whether it was the first or the last.
local function claim(key, holder, arrival, isPresent)
  local byHolder, bySubject = 'h' .. holder .. ' ' .. arrival, 's' .. arrival
  local changed = isPresent and redis.call('ZADD', key, 0, byHolder, 0, bySubject .. holder) or
    redis.call('ZREM', key, byHolder, bySubject .. holder)
  return changed > 0 and redis.call('ZLEXCOUNT', key, '[' .. bySubject, '(' .. bySubject .. '~') == (isPresent and 1 or 0)
end

local function tell(step, event)
  local kind, channel = parse(event)
  local arrival = kind:lower()
  local isPresence = arrival == '${KINDS.join}' or arrival == '${KINDS.online}' or arrival == '${KINDS.occupied}'
  if not isPresence or claim(KEYS[step.own], step.holder, arrival .. event:sub(2), kind == arrival) then
    record(kind, channel, event)
  end
end

local function positionOf(backlog, cursor)
  local era, position = string.match(cursor, '^(%d+)_(%d+)$')
  return tonumber(era or 0) == backlog.era and tonumber(position) <= backlog.last and tonumber(position) or 0
end

-- Defines a step that gets the backlog of its consumer, if there is one.
local function define(kind, run)
  steps[kind] = function(_, step)
    local all = backlogs()
    return all ~= nil and run(step, all and step.consumer and all[step.consumer])
  end
end

local function remove(step, backlog)
  local all = registry.backlogs
  if next(all, next(all)) then
    if not shorten(backlog, backlog.last, 0) then return 'gap' end
    all[backlog.name] = nil
  else
    redis.call('UNLINK', BACKLOGS, KEYS[step.own])
    registry = false
  end
  return 'done'
end

define('enrol', function(step, backlog)
  if step.terms == (backlog and backlog.terms or '') then return 'done' end
  if step.terms == '' then return remove(step, backlog) end
  local before = backlog and { kinds = backlog.kinds, patterns = backlog.patterns }
  registry, isRegistryChanged = registry or { format = ${FORMAT}, bucket = step.bucket, backlogs = {} }, true
  backlog = backlog or {
    name = step.consumer, generation = call.generation, era = newEra(0), first = 0, last = 0, acked = 0, events = 0, bytes = 0,
  }
  backlog.terms, backlog.kinds, backlog.patterns, backlog.bytesMax = step.terms, step.kinds, step.patterns, step.bytesMax
  registry.backlogs[step.consumer] = backlog
  local previous
  for _, member in ipairs(redis.call('ZREVRANGEBYLEX', KEYS[step.own], '(t', '[s')) do
    local kind, channel, length = parse(member:sub(2))
    local arrival = member:sub(2, length + 1)
    if arrival ~= previous and wants(backlog, kind, channel) and not (before and wants(before, kind, channel)) then
      enqueue(backlog, arrival)
    end
    previous = arrival
  end
  return 'done'
end)

define('tell', function(step)
  if not registry then return 'done' end
  if isOutOfMemory and step.holder == '' then return 'full' end
  eachEntry(step, function(event) tell(step, event) end)
  return 'done'
end)

define('sweep', function(step)
  local prefix = 'h' .. step.holder
  local held = redis.call('ZRANGEBYLEX', KEYS[step.own], '[' .. prefix .. ' ', '(' .. prefix .. '!', 'LIMIT', 0, ${STEP_ITEMS})
  for _, member in ipairs(registry and held or {}) do
    tell(step, member:sub(#prefix + 2, #prefix + 2):upper() .. member:sub(#prefix + 3))
  end
  return registry and #held == ${STEP_ITEMS} and 'gap' or 'done'
end)

define('ack', function(step, backlog)
  if not backlog then return 'done' end
  local position = positionOf(backlog, step.cursor)
  shorten(backlog, position, math.huge)
  backlog.acked = math.max(backlog.acked, math.min(position, backlog.first))
  return 'done'
end)

define('shed', function(step, backlog)
  return backlog and not shorten(backlog, 0, step.bytesMax) and 'gap' or 'done'
end)

define('redact', function(step, backlog)
  for _, cursor in ipairs(backlog and step.cursors or {}) do
    local position = positionOf(backlog, cursor)
    if position == 0 then return 'gap' end
    uncount(backlog, fieldOf(backlog, position))
    redis.call('HDEL', BACKLOGS, fieldOf(backlog, position))
    isRegistryChanged = true
  end
  return 'done'
end)

-- An erased event has the size 0.
define('pending', function(step, backlog)
  if not backlog then return 0 end
  local handled = math.max(backlog.acked, positionOf(backlog, step.after))
  local start, sizes, bytes = math.max(handled, backlog.first), {}, 0
  for position = start + 1, math.min(start + step.limit, backlog.last) do
    local value = redis.call('HGET', BACKLOGS, fieldOf(backlog, position)) or ''
    bytes = bytes + #value
    if bytes > step.bytesMax and #sizes > 0 then break end
    sizes[#sizes + 1], readParts[#readParts + 1], readBytes = #value, value, readBytes + #value
  end
  return { backlog.terms, start - handled, whole(backlog.era), start, #sizes > 0 and sizes or nil }
end)

define('census', function(step)
  local sizes, holders = {}, {}
  for name, backlog in pairs(registry and registry.backlogs or {}) do
    local oldestAt = backlog.events > 0 and now or 0
    for position = backlog.first + 1, math.min(backlog.first + ${STEP_ITEMS}, backlog.last) do
      local value = redis.call('HGET', BACKLOGS, fieldOf(backlog, position))
      if value then
        oldestAt = struct.unpack('>I${TIME_BYTES}', value)
        break
      end
    end
    sizes[#sizes + 1] = {
      consumer = name, terms = backlog.terms, events = backlog.events, bytes = backlog.bytes, oldestAt = oldestAt,
      dropped = backlog.first - backlog.acked,
    }
  end
  local from = '[h'
  while step.withHolders do
    local member = redis.call('ZRANGEBYLEX', KEYS[step.own], from, '(i', 'LIMIT', 0, 1)[1]
    if not member then break end
    holders[#holders + 1] = member:match('^h(%S+)')
    from = '[h' .. holders[#holders] .. '!'
  end
  return { backlogs = #sizes > 0 and sizes or nil, holders = #holders > 0 and holders or nil }
end)

function steps.copyToken() return redis.call('HGET', BACKLOGS, 'copy') or '' end

-- Takes what a move brings, unless another leader has begun again. A new token empties the shard.
define('copyBacklogs', function(step, backlog)
  if steps.copyToken() ~= step.expected then return 'fenced' end
  if isOutOfMemory then return 'full' end
  if step.token then
    redis.call('UNLINK', BACKLOGS, KEYS[step.own])
    redis.call('HSET', BACKLOGS, 'copy', step.token)
    registry = false
  end
  if step.consumer and not backlog then return 'fenced' end
  eachEntry(step, function(value)
    if step.holder then return claim(KEYS[step.own], step.holder, value, true) end
    enqueue(backlog, value:sub(${PREFIX_BYTES + 1}), value:sub(1, ${PREFIX_BYTES}))
  end)
  return 'done'
end)

function steps.copyOnce(_, step)
  for _, once in ipairs(step.keys) do
    if not recall(KEYS[step.own], once) then rememberOnce(KEYS[step.own], once, once.time, once.id) end
  end
  return 'done'
end
`;

/** The script of the lease table's space. */
export const LEASE_TABLE_LUA = `
function steps.post(step)
  for _, note in ipairs(step.notes) do
    if (redis.call('HGET', OWN[1], note.key) or '') == note.expected then
      if note.value == '' then redis.call('HDEL', OWN[1], note.key) else redis.call('HSET', OWN[1], note.key, note.value) end
    end
  end
  if step.isNews then redis.call(call.publish, OWN[1], '') end
  return 'done'
end

function steps.board()
  local all = redis.call('HGETALL', OWN[1])
  return #all > 0 and all or 0
end
`;
