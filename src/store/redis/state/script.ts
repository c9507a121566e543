/**
 * The Lua that keeps the shared state. Its commands have the effects and results of those in raft/state/execute.ts.
 * Revisions and tokens leave the script as text, because cjson writes only 14 digits.
 */
import { ERAS_PER_MS } from "../../../lib/offset.ts";
import type { Space } from "../calls/access.ts";
import { clusterPrefix } from "../calls/keys.ts";
import {
  HISTORY_BYTES_MAX,
  HISTORY_CHANGES_MAX,
  ITEM_BYTES,
  KEY_BYTES_MAX,
  LEASE_HOLDER_BYTES_MAX,
  LEASE_NAME_BYTES_MAX,
  LEASES_MAX,
  STATE_BYTES_MAX,
  VALUE_BYTES_MAX,
} from "../../../raft/state/limits.ts";

const FORMAT = 1;
/** Follows the caller in a notice that says nothing about the leader. */
export const ONLY_MAP = " map";
/** How long Redis keeps a change for nodes that have not read it yet, in ms. */
const CHANGE_MS = 60_000;
/** How far the counters jump if the clock of Redis is behind them. */
const JUMP = 2 ** 20;
/** How long the leadership is reserved for the node to which it is transferred, in ms. */
const HEIR_MS = 1_000;
/** About how much one step reads or sweeps. */
const PAGE_ITEMS = 1_000;
const PAGE_BYTES = 1_048_576;
const MAP_WRITES = ["set", "delete", "compare-and-set", "begin-restore", "restore-key", "end-restore"];

const HEAD = `
local DATA, ENDS = OWN[1], OWN[2]
local function fetch(field)
  local packed = redis.call('HGET', DATA, field)
  return packed and cmsgpack.unpack(packed) or nil
end
local function put(field, value) redis.call('HSET', DATA, field, cmsgpack.pack(value)) end
local head, isDirty, isNews, isMapNews = fetch('head'), false, false, false

local function endLease(name, lease)
  redis.call('ZREM', ENDS, name)
  if not lease then return end
  redis.call('HDEL', DATA, 'l' .. name)
  head.leases, head.bytes = head.leases - 1, head.bytes - #name - #lease.holder - ${ITEM_BYTES}
  isDirty = true
end

-- The changes after head.floor are kept. Drops those from before the time, and those beyond the limits.
local function trim(time)
  while head.floor < head.revision do
    local isOver = head.revision - head.floor > ${HISTORY_CHANGES_MAX} or head.changeBytes > ${HISTORY_BYTES_MAX}
    if not isOver and head.oldestAt >= time then return end
    local field = 'c' .. whole(head.floor + 1)
    local at, key, value = unpack(fetch(field))
    head.oldestAt, isDirty = at, true
    if not isOver and at >= time then return end
    redis.call('HDEL', DATA, field)
    head.floor, head.changeBytes = head.floor + 1, head.changeBytes - #key - #(value or '')
  end
end

local function skipTo(floor)
  trim(math.huge)
  head.revision, head.token = math.max(head.revision, floor), math.max(head.token, floor)
  head.floor, isNews = head.revision, true
end

-- The counters grow more slowly than the clock, so the time is above all numbers that were lost.
local function beginEra(step)
  head = head or {
    format = ${FORMAT}, revision = 0, token = 0, floor = 0, oldestAt = 0, changeBytes = 0, keys = 0, leases = 0, bytes = 0,
  }
  local highest = math.max(head.revision, head.token, step.seenRevision, step.seenToken)
  local time = redis.call('TIME')
  local floor = (time[1] * 1000 + math.floor(time[2] / 1000)) * ${ERAS_PER_MS} + time[2] % 1000
  head.era = floor > highest and floor or highest + ${JUMP}
  head.id, head.generation = head.id or head.era, call.generation
  -- A restore may have lost keys, so it must not finish.
  head.restore = head.restore and 0
  skipTo(head.era)
end

local function define(kind, run)
  steps[kind] = function(step)
    if head and head.format > ${FORMAT} then return { kind = 'newer' } end
    if not head or head.generation ~= call.generation or head.revision < step.seenRevision or head.token < step.seenToken then
      beginEra(step)
    end
    if head.leases > 0 and step == call.steps[1] then
      for _, name in ipairs(redis.call('ZRANGEBYSCORE', ENDS, '-inf', whole(now), 'LIMIT', 0, ${PAGE_ITEMS})) do
        endLease(name, fetch('l' .. name))
      end
    end
    local answer = run(step)
    answer.head = { whole(head.id), whole(head.era), whole(head.revision), whole(head.token), head.restore ~= nil }
    return answer
  end
end

function close()
  if head.format > ${FORMAT} then return end
  trim(now - ${CHANGE_MS})
  if isDirty or isNews or isMapNews then put('head', head) end
  local caller = call.steps[1].caller
  if isNews or isMapNews then redis.call(call.publish, DATA, isNews and caller or caller .. '${ONLY_MAP}') end
end
`;

const COMMANDS = `
local function done() return { kind = 'done', revision = whole(head.revision) } end
local function conflict(revision) return { kind = 'conflict', revision = whole(revision) } end
local function excess(what, size, max)
  return size > max and { kind = 'too-large', what = what, size = size, max = max }
end

local function write(step)
  local key, size = step.key, step.size
  local refusal = excess('key', #key, ${KEY_BYTES_MAX}) or excess('value', size or 0, ${VALUE_BYTES_MAX})
  if refusal then return refusal end
  local old = fetch('v' .. key)
  local revision = old and old[1] or 0
  if step.expected and step.expected ~= revision then return conflict(revision) end
  if not size and not old then return { kind = 'not-found' } end
  local added = (size and 1 or 0) - (old and 1 or 0)
  local growth = added * (#key + ${ITEM_BYTES}) + (size or 0) - (old and #old[2] or 0)
  refusal = excess('whole state', head.bytes + growth, ${STATE_BYTES_MAX}) or isOutOfMemory and { kind = 'full' }
  if growth > 0 and refusal then return refusal end
  local value = size and newBytes:sub(step.at + 1, step.at + size)
  head.revision, head.keys, head.bytes = head.revision + 1, head.keys + added, head.bytes + growth
  if value then put('v' .. key, { head.revision, value }) else redis.call('HDEL', DATA, 'v' .. key) end
  put('c' .. whole(head.revision), { now, key, value })
  head.changeBytes, isMapNews = head.changeBytes + #key + (size or 0), true
  return done()
end
for _, kind in ipairs({ 'set', 'delete', 'compare-and-set' }) do
  define(kind, function(step) return head.restore and { kind = 'restoring' } or write(step) end)
end

local function leaseOf(name)
  local lease = fetch('l' .. name)
  if not lease or lease.endsAt > now then return lease end
  endLease(name, lease)
end
local function renew(step, lease)
  lease.endsAt = now + step.ttlMs + 1
  put('l' .. step.name, lease)
  redis.call('ZADD', ENDS, whole(lease.endsAt), step.name)
  return { kind = 'leased', token = whole(lease.token), ttlMs = step.ttlMs }
end
define('acquire-lease', function(step)
  local lease = leaseOf(step.name)
  if lease and lease.holder == step.holder then return renew(step, lease) end
  if lease then return { kind = 'held', holder = lease.holder, token = whole(lease.token) } end
  local bytes = head.bytes + #step.name + #step.holder + ${ITEM_BYTES}
  local refusal = excess('lease name', #step.name, ${LEASE_NAME_BYTES_MAX})
    or excess('lease holder', #step.holder, ${LEASE_HOLDER_BYTES_MAX})
    or excess('leases', head.leases + 1, ${LEASES_MAX}) or excess('whole state', bytes, ${STATE_BYTES_MAX})
  if refusal then return refusal end
  head.token, head.leases, head.bytes, isDirty = head.token + 1, head.leases + 1, bytes, true
  return renew(step, { holder = step.holder, token = head.token })
end)
define('renew-lease', function(step)
  local lease = leaseOf(step.name)
  return lease and lease.token == step.token and renew(step, lease) or { kind = 'not-found' }
end)
define('release-lease', function(step)
  local lease = leaseOf(step.name)
  if not lease or lease.token ~= step.token then return { kind = 'not-found' } end
  endLease(step.name, lease)
  return done()
end)

define('begin-restore', function(step)
  if head.keys > 0 and not head.restore then return conflict(0) end
  head.restore = step.token
  skipTo(step.floor)
  return done()
end)
define('restore-key', function(step) return head.restore == step.token and write(step) or conflict(0) end)
define('end-restore', function(step)
  if head.restore ~= step.token then return conflict(0) end
  head.restore, isNews = nil, true
  return done()
end)
`;

const READS = `
local function item(revision, key, value)
  table.insert(readParts, value or '')
  readBytes = readBytes + #(value or '')
  return { whole(revision), key, value and #value or -1 }
end

define('changes', function(step)
  if step.after < head.floor then return { isCompacted = true } end
  local items, limit = {}, readBytes + ${PAGE_BYTES}
  while step.after + #items < head.revision and #items < ${PAGE_ITEMS} and readBytes < limit do
    local revision = step.after + #items + 1
    local change = fetch('c' .. whole(revision))
    table.insert(items, item(revision, change[2], change[3]))
  end
  return { items = items[1] and items }
end)

define('scan', function(step)
  local count = math.min(math.ceil(${PAGE_BYTES} * (head.keys + 1) / (head.bytes + 1)), ${PAGE_ITEMS})
  local items, cursor, found = {}, unpack(redis.call('HSCAN', DATA, step.cursor, 'MATCH', 'v*', 'COUNT', count))
  for at = 1, #found, 2 do
    local stored = cmsgpack.unpack(found[at + 1])
    table.insert(items, item(stored[1], found[at]:sub(2), stored[2]))
  end
  return { items = items[1] and items, cursor = cursor }
end)
`;

const LEADER = `
define('lead', function(step)
  local function live(lease) return lease and lease.endsAt > now and lease or nil end
  local leader, heir = live(head.leader), live(head.heir)
  if step.heir then heir, isNews = { nodeId = step.heir, endsAt = now + ${HEIR_MS} }, true end
  local mayClaim = step.wish == 'claim' and (step.era or head.era) == head.era
  if heir then mayClaim = heir.nodeId == step.nodeId and step.wish ~= 'resign' end
  if not leader and mayClaim then
    head.token = head.token + 1
    leader, heir, isNews = { holder = step.caller, nodeId = step.nodeId, term = head.token }, nil, true
  end
  local isOwn = leader and leader.holder == step.caller
  if isOwn and step.wish == 'resign' then
    leader, isNews = nil, true
  elseif isOwn then
    leader.endsAt, isDirty = now + step.ttlMs, true
  end
  head.leader, head.heir = leader, heir
  return {
    leader = leader and { nodeId = leader.nodeId, term = whole(leader.term), leftMs = leader.endsAt - now, isOwn = isOwn },
    heir = heir and heir.nodeId,
  }
end)
`;

/** Returns the keys and the script of a cluster's state. The first key is also the name of its channel. */
export function stateSpace(clusterName: string): Space {
  const prefix = `${clusterPrefix(clusterName)}{state}:`;
  return {
    prefix,
    keys: ["data", "ends"],
    lua: HEAD + COMMANDS + READS + LEADER,
    isReplicated,
  };
}

/** A lease that a new master lacks would get a second holder. A refusal and a release do no harm if they are lost. */
function isReplicated(fields: { readonly kind?: string }, result: unknown): boolean {
  const { kind, leader } = result as {
    readonly kind?: string;
    readonly leader?: { readonly isOwn: boolean };
  };
  return MAP_WRITES.includes(fields.kind ?? "") || kind === "leased" || leader?.isOwn === true;
}
