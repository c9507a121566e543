/** The Lua of the index. Its keys are described in ../state/README.md. */
import { NODE_LEASE_MS } from "../../../peers/circle/contract.ts";

/** The keys of a shard. Each name ends in the version of its format. */
export const INDEX_KEYS: readonly string[] = ["names:1", "nodes:1", "leases:1"];
/** The length of a name's keyed hash, in characters. */
export const FIELD_CHARS = 16;
/** About how many names one step of a sweep looks at. */
const SWEPT_NAMES = 500;

export const INDEX_LUA: string = `
local ENTRIES, NODES, LEASES = OWN[1], OWN[2], OWN[3]
local DOOMED = 'x'

local function store(field, nodes)
  if nodes == '' then redis.call('HDEL', ENTRIES, field) else redis.call('HSET', ENTRIES, field, nodes) end
end

local function without(nodes, entry)
  local first, last = nodes:find(entry, 1, true)
  return first and nodes:sub(1, first - 1) .. nodes:sub(last + 1) or nodes
end

function steps.layout() return call.publish == 'SPUBLISH' and 1 or 0 end

-- Each of the step's orders is a letter and a field: e enters, r reads, and l leaves.
function steps.names(step)
  local since, sweeps = unpack(redis.call('HMGET', NODES, step.node, 'sweeps'))
  local isStranger, entry, found = not since or since == DOOMED, ',' .. step.node, {}
  if isStranger and step.joins then redis.call('HSET', NODES, step.node, whole(now)) end
  for at = 1, #step.orders, ${FIELD_CHARS + 1} do
    local order, field = step.orders:sub(at, at), step.orders:sub(at + 1, at + ${FIELD_CHARS})
    local nodes = redis.call('HGET', ENTRIES, field) or ''
    local others = without(nodes, entry)
    if order == 'e' and others == nodes then store(field, nodes .. entry)
    elseif order == 'l' and others ~= nodes then store(field, others) end
    found[#found + 1] = order == 'l' and '' or others
  end
  return { isStranger and 1 or 0, tonumber(sweeps or 0), table.concat(found, ';') }
end

function steps.quit(step)
  redis.call('HDEL', NODES, step.node)
  return redis.call('HDEL', LEASES, step.node)
end

function steps.attend(step)
  redis.call('HSET', LEASES, step.node, whole(now - step.ageMs) .. ',' .. step.count)
  local leases, fields = { whole(now) }, redis.call('HGETALL', LEASES)
  for at = 1, #fields, 2 do
    if now - tonumber(fields[at + 1]:match('^%d+')) > ${NODE_LEASE_MS} then redis.call('HDEL', LEASES, fields[at])
    else leases[#leases + 1] = fields[at] .. ',' .. fields[at + 1] end
  end
  return table.concat(leases, ';')
end

-- Counting the sweep ends every announcement. A node that still runs lifts its doom with its next write.
function steps.doom(step)
  local doomed, isNew, fields = {}, false, redis.call('HGETALL', NODES)
  for at = 1, #fields, 2 do
    local node, since = fields[at], fields[at + 1]
    if node ~= 'sweeps' and not step.alive:find(node, 1, true) and
      (since == DOOMED or now - tonumber(since) > ${NODE_LEASE_MS}) then
      doomed[#doomed + 1], isNew = node, isNew or since ~= DOOMED
      redis.call('HSET', NODES, node, DOOMED)
    end
  end
  if isNew then redis.call('HINCRBY', NODES, 'sweeps', 1) end
  return table.concat(doomed, ',')
end

function steps.sweep(step)
  local doomed = {}
  for node in step.doomed:gmatch('[^,]+') do
    if redis.call('HGET', NODES, node) == DOOMED then doomed[node] = true end
  end
  if not next(doomed) then return '0' end
  local cursor, fields = unpack(redis.call('HSCAN', ENTRIES, step.cursor, 'COUNT', ${SWEPT_NAMES}))
  for at = 1, #fields, 2 do
    local kept = fields[at + 1]:gsub(',(%x+)', function(node) return doomed[node] and '' or nil end)
    if kept ~= fields[at + 1] then store(fields[at], kept) end
  end
  if tostring(cursor) == '0' then
    for node in pairs(doomed) do redis.call('HDEL', NODES, node) end
  end
  return tostring(cursor)
end
`;
