/**
 * How each script begins: it refuses a call that must not run, and finds out whether its bucket has passed a _boundary_,
 * at which writes may have been lost. See "Losses" in ../README.md.
 */
import { ERAS_PER_MS } from "../../../lib/offset.ts";

export const STAMP_FORMAT = 1;
/** After it has read this many bytes, the script leaves the remaining steps to the next call. */
export const ANSWER_BYTES_MAX = 4_194_304;
/** How long a call that was given up is kept from running late, in milliseconds. */
const FENCE_MS = 600_000;
/** Of how many earlier epochs a bucket remembers the count of writes. */
const ENDS_MAX = 8;
/** How Redis, Dragonfly and Upstash say that they are full. */
const OUT_OF_MEMORY: readonly string[] = ["OOM", "Out of memory", "capacity quota exceeded"];

/** Returns the epoch and the marker of a stamp. */
export const READ_STAMP = `
local packed = redis.call('GET', KEYS[1])
if not packed then return { 0, '' } end
local _, _, epoch, _, _, marker = cmsgpack.unpack(packed)
return { epoch, marker or '' }
`;

/** Needs `call.publish`. */
export const PRELUDE: string = `
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
local latestEra = now * ${ERAS_PER_MS} + clock[2] % 1000

local function whole(number) return string.format('%d', math.floor(number)) end
local function idOf(era, count) return string.format('%d-%d', era, count) end

if not (redis.acl_check_cmd and redis.acl_check_cmd(call.publish, KEYS[8] or KEYS[1], '')) then
  local sent = redis.pcall(call.publish, KEYS[1], '')
  if type(sent) == 'table' then
    return redis.error_reply('NOPERM this user may not run ' .. call.publish .. ' on the channels of logs')
  end
end
`;

/** The locals describe the bucket whose part is running, and `KEYS` has only that part's keys. */
const START = `
local shared, newBytes, ALL_KEYS = cjson.decode(ARGV[1]), ARGV[2], KEYS
local call, readBytes, readParts = shared, 0
${PRELUDE}
local function earlier(a, b) return a and b and math.min(a, b) or a or b end

local KEYS, STAMP, NAMES, EXPIRIES, STOPS, HISTORIES, RESTORE, BOUNDARIES
local hold, boundaries, generation, epoch, writes, serverId, marker, fences
local isOutOfMemory, hasFoundEviction, shedName

local function saveStamp()
  return redis.pcall('SET', STAMP, cmsgpack.pack(${STAMP_FORMAT}, generation, epoch, writes, call.serverId or serverId or false,
    call.marker or marker or call.knownMarker or false, fences or false))
end

-- Returns why the part must not run.
local function enter()
  STAMP, NAMES, EXPIRIES, STOPS, HISTORIES, RESTORE, BOUNDARIES = unpack(KEYS, 1, 7)
  readParts, hasFoundEviction, shedName = {}, false, nil
  generation, epoch, writes, serverId, marker, fences = nil, nil, nil, nil, nil, nil
  local packed, format
  packed, hold, boundaries = unpack(redis.call('MGET', STAMP, RESTORE, BOUNDARIES))
  if packed then format, generation, epoch, writes, serverId, marker, fences = cmsgpack.unpack(packed) end
  hold, boundaries = hold and cjson.decode(hold), packed and boundaries and cmsgpack.unpack(boundaries)
  if packed and format > ${STAMP_FORMAT} then
    return 'NEWER a newer release has stored these data; upgrade this node'
  end

  local isChanged = call.isWrite or call.fences or call.marker
  if fences then
    if fences[call.store] and fences[call.store][1] > call.number then return 'TRYAGAIN a late call' end
    for store, fence in pairs(fences) do
      if fence[2] < now then fences[store], isChanged = nil, true end
    end
    fences = next(fences) and fences
  end
  if call.fences then
    fences = fences or {}
    fences[call.store] = { call.number, now + ${FENCE_MS} }
  end

  local isNoted = false
  -- An older release has begun this epoch, and has left no result of a check.
  if packed and not (boundaries and boundaries.epoch == epoch) then
    local eraFloor = math.max(epoch * ${ERAS_PER_MS}, boundaries and boundaries.eraFloor or 0)
    boundaries, isNoted = { epoch = epoch, generation = generation, eraFloor = eraFloor, lostAt = epoch, ends = {} }, true
  end

  -- Compares what the caller has seen with what the bucket has: pairs of an epoch and its count of writes.
  local isAhead, isRolledBack, oldestSeen, newestSeen = false, false, math.huge, call.doubted or 0
  for at = 1, call.seen and #call.seen or 0, 2 do
    local seenEpoch, seenWrites = call.seen[at], call.seen[at + 1]
    oldestSeen, newestSeen = math.min(oldestSeen, seenEpoch), math.max(newestSeen, seenEpoch)
    if not packed or seenEpoch > epoch or seenEpoch == epoch and seenWrites > writes then
      isAhead, isRolledBack = true, true
    elseif seenEpoch < epoch then
      local found = boundaries.ends[whole(seenEpoch)]
      if found and seenWrites > found or not found and seenEpoch >= boundaries.lostAt then
        -- The next node with this pair brings no news.
        isAhead, isNoted, boundaries.ends[whole(seenEpoch)] = true, true, seenWrites
      end
    end
  end

  -- A server also takes a new replication id when it gets its first replica, or sends a backup.
  -- Some nodes then still bring the id with which it was promoted.
  local isNewId = call.serverId and call.serverId ~= serverId
  local isSameData = packed and call.run and call.run == boundaries.run and
    (call.isOriginal or call.serverId == boundaries.promotedId)
  local isNewServer = isNewId and not isSameData
  local isBoundary = not packed or isNewServer or isRolledBack or epoch <= (call.doubted or 0) or
    isAhead and not boundaries.doubt
  if isBoundary then
    local endedEpoch, endedWrites = epoch, writes
    epoch, writes = math.max(now, (epoch or 0) + 1, newestSeen + 1), 0
    local unique = epoch * 100 + clock[2] % 100
    generation = isNewServer and not isAhead and not call.isSpace and call.serverId or unique
    if not packed or call.isSpace then
      -- Without a stamp, there are no logs either, so no offset needs a floor. A space does not wait for a loss check.
      -- The server's id would be no generation for them, because it is the same after FLUSHALL.
      boundaries = {
        generation = unique,
        eraFloor = 0, lostAt = (isAhead or call.isSpace) and epoch or 0, ends = {},
      }
    else
      local doubt, epochs = boundaries.doubt or { since = endedEpoch, nodes = {} }, {}
      for node in pairs(doubt.nodes) do doubt.nodes[node] = false end
      boundaries.doubt, boundaries.ends[whole(endedEpoch)] = doubt, endedWrites
      for each in pairs(boundaries.ends) do epochs[#epochs + 1] = tonumber(each) end
      table.sort(epochs)
      for at = 1, #epochs - ${ENDS_MAX} do boundaries.ends[whole(epochs[at])] = nil end
    end
    boundaries.epoch, isNoted = epoch, true
  end
  local promotedId = not call.isOriginal and call.serverId or boundaries.promotedId
  if call.run and (call.run ~= boundaries.run or promotedId ~= boundaries.promotedId) then
    boundaries.run, boundaries.promotedId, isNoted = call.run, promotedId, true
  end

  local doubt = boundaries.doubt
  local isWitness = doubt and oldestSeen <= doubt.since
  if doubt and (isAhead or isWitness) then
    -- The loss check must wait for the caller's report, which names the nodes that it knows.
    doubt.isLossy, doubt.hasWitness = doubt.isLossy or isAhead, doubt.hasWitness or isWitness
    doubt.nodes[call.store], isNoted = doubt.nodes[call.store] or false, true
  end
  -- What a loss check has gathered counts as a write, so that its loss is noticed, too.
  local uncounted = writes
  if call.isWrite or doubt and isNoted then writes = writes + 1 end
  isChanged = isChanged or isNoted or isNewId

  -- This write also shows whether Redis is out of memory, or takes no writes at all.
  local probe
  if isChanged then probe = saveStamp() else probe = redis.pcall('SET', STAMP, '', 'NX') end
  if type(probe) == 'table' and probe.err then
    if not (${OUT_OF_MEMORY.map((words) => `probe.err:find('${words}')`).join(" or ")}) then
      return 'TRYAGAIN ' .. probe.err
    end
    -- After any write that needs no memory, Redis lets a script finish, so later parts cannot tell. Other servers do not.
    isOutOfMemory = true
    redis.pcall('PERSIST', STAMP)
    probe = isChanged and saveStamp()
    if type(probe) == 'table' and probe.err then
      if isBoundary or isAhead or call.fences then return 'OOM ' .. probe.err end
      writes, isNoted = uncounted, false
    end
  end
  if isNoted then redis.call('SET', BOUNDARIES, cmsgpack.pack(boundaries)) end
  call.generation, latestEra = generation, math.max(latestEra, boundaries.eraFloor)
end
`;

/** Returns the time, and three texts for each part that has run: see full_script.ts. cjson would round the numbers. */
const FINISH = `
local function runPart()
  local refusal = enter()
  if refusal then return '', refusal, '' end
  local run, answers = open(), {}
  for index, step in ipairs(call.steps) do
    answers[index] = run(step)
    if readBytes > ${ANSWER_BYTES_MAX} then break end
  end
  if close then close() end
  return struct.pack('>ddddddddd', call.generation, epoch, writes, isOutOfMemory and 1 or 0, hasFoundEviction and 1 or 0,
      boundaries.generation, boundaries.eraFloor, boundaries.lostAt, boundaries.doubt and 1 or 0),
    cjson.encode({ answers, shedName }), #readParts == 1 and readParts[1] or table.concat(readParts)
end

local reply, keysAt, fallback = { now }, 0, { __index = shared }
for index, part in ipairs(shared.parts) do
  call, KEYS = setmetatable(part, fallback), { unpack(ALL_KEYS, keysAt + 1, keysAt + part.keyCount) }
  keysAt = keysAt + part.keyCount
  -- An error in one bucket must not hide what the others have done.
  local isDone, numbers, json, bytes = pcall(runPart)
  if not isDone then numbers, json, bytes = '', type(numbers) == 'table' and numbers.err or tostring(numbers), '' end
  reply[3 * index - 1], reply[3 * index], reply[3 * index + 1] = numbers, json, bytes
  if readBytes > ${ANSWER_BYTES_MAX} then break end
end
return reply
`;

/** `lua` defines `open()`, which begins a part and returns the function that runs a step, and may define `close()`. */
export function scriptWith(lua: string): string {
  return `${START}local open, close${lua}${FINISH}`;
}

/** Returns the script of a `Space`. Its `lua` may define `close()`, too. */
export function scriptOf(lua: string): string {
  return scriptWith(`
function open()
  local steps, OWN = {}, { unpack(KEYS, 8) }
  ${lua}
  return function(step) return steps[step.kind](step) end
end
`);
}
