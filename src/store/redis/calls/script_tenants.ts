/** The Lua that decides which cluster owns the data. See "The owner" in ../README.md. */
import { WRITERS_KEY } from "./writers.ts";

/** A secret that no node has shown for this many milliseconds is no longer that of its cluster, if that still runs. */
const TENANT_MS = 60_000;
/** A cluster counts as stopped when it has missed two checkups, in ms. */
const RUNNING_MS = 7_000;

/** The name of each hash ends in the version of its format. */
export const TENANTS_KEYS: readonly string[] = ["seen:1", WRITERS_KEY, "first:1", "owner:1"];

/** All times are by Redis's clock. */
export interface Attendance {
  readonly kind: "attend";
  /** Separated by spaces. */
  readonly fingerprints: string;
  readonly adopts: boolean | undefined;
  /** Whether the latest answer was a refusal. */
  readonly wasRefused: boolean;
  /** When the node was first and last told that it is an owner. */
  readonly since?: number | undefined;
  readonly ownedAt?: number | undefined;
}

export interface Attended {
  readonly now: number;
  readonly isOwner: boolean;
  readonly hasStrangers?: boolean;
}

export const TENANTS_LUA: string = `
local SEEN, FIRST, OWNER = OWN[1], OWN[3], OWN[4]

local function hashOf(key, decode)
  local hash, fields = {}, redis.call('HGETALL', key)
  for at = 1, #fields, 2 do hash[fields[at]] = decode(fields[at + 1]) end
  return hash
end

local function overlap(fingerprints, others)
  for each in fingerprints:gmatch('%S+') do
    if others:find(each, 1, true) then return true end
  end
  return false
end

local function union(fingerprints, others)
  for each in others:gmatch('%S+') do
    if not overlap(each, fingerprints) then fingerprints = fingerprints .. ' ' .. each end
  end
  return fingerprints
end

local function decodeFirst(text)
  return tonumber(text:match('%d+'))
end

local function firstOf(fingerprints, ages)
  local first
  for each in fingerprints:gmatch('%S+') do
    if ages[each] then first = earlier(first, ages[each]) end
  end
  return first
end

-- Release 0.5 names no owner. It has the oldest cluster in charge that it has seen in its last minute.
local function inCharge(seen, ages)
  local latest, oldest, oldestFirst = 0, nil, math.huge
  for _, time in pairs(seen) do latest = math.max(latest, time) end
  for fingerprints, time in pairs(seen) do
    local first = firstOf(fingerprints, ages) or 0
    if latest - time <= ${TENANT_MS} and first < oldestFirst then oldest, oldestFirst = fingerprints, first end
  end
  return oldest
end

-- Returns the fingerprints of the owner, and when it has claimed a store without one. 0 says that nobody can undo that.
local function decide(step, owner, claimedAt, seen, ages)
  local own = step.fingerprints
  -- Redis has lost the record since this node has last seen it.
  local isLost = step.ownedAt and (not owner or claimedAt >= step.ownedAt and not overlap(own, owner))
  if isLost then return own, 0 end
  if not owner then owner, claimedAt = inCharge(seen, ages), now end
  -- The owner of an emptied Redis may be about to return.
  if not owner then return (step.adopts or not step.wasRefused) and own or nil, now end
  -- When release 0.5 changes a secret in rounds, only the equal times show that.
  local first = firstOf(own, ages)
  if overlap(own, owner) or first and first == firstOf(owner, ages) then return union(owner, own), claimedAt end
  if not step.adopts then return owner, claimedAt end
  for fingerprints, time in pairs(seen) do
    if now - time < ${RUNNING_MS} and overlap(fingerprints, owner) then return owner, claimedAt end
  end
  return own, 0
end

function steps.attend(step)
  local own, seen, ages = step.fingerprints, hashOf(SEEN, tonumber), hashOf(FIRST, decodeFirst)
  local stored, storedAt = unpack(redis.call('HMGET', OWNER, 'fingerprints', 'claimedAt'))
  local owner, claimedAt = decide(step, stored, tonumber(storedAt or 0), seen, ages)
  local answer = { now = now, isOwner = owner ~= nil and overlap(own, owner) }
  if answer.isOwner then
    local inUse = own
    for fingerprints, time in pairs(seen) do
      if now - time > ${TENANT_MS} then redis.call('HDEL', SEEN, fingerprints)
      elseif overlap(fingerprints, owner) then inUse = union(inUse, fingerprints) end
      local isRunning = time > math.max(step.since or now, now - ${RUNNING_MS})
      if isRunning and not overlap(fingerprints, own) then answer.hasStrangers = true end
    end
    owner = inUse
    -- The record of the owner replaces the times, which would go on admitting a secret that is no longer in use.
    for each in pairs(ages) do redis.call('HDEL', FIRST, each) end
    redis.pcall('HSET', SEEN, own, whole(now))
  end
  if owner and owner ~= stored then redis.pcall('HSET', OWNER, 'fingerprints', owner, 'claimedAt', whole(claimedAt)) end
  return answer
end
`;
