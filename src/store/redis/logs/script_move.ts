/**
 * The part of the script that takes copies of embedded logs: see store/move/README.md. A copy has `head.copy`, which names
 * its move. It stops being a copy when anybody else appends to it.
 */
import { TIME_BYTES } from "../calls/keys.ts";

export const MOVE: string = `
local function isForeign(head, step)
  return head.settings and not (head.copy and head.copy.move == step.move and head.copy.count == head.count)
end

local function versionOf(head) return head.settings and head.copy.stamp .. ' ' .. idOf(head.era, head.count) or '' end

-- A copy of which Redis has evicted a part counts as missing.
local function dropIfPartial(log)
  local head = log.head
  if head.settings and (head.isCut or head.copy.producers ~= head.producerWrites) then clear(log) end
end

function steps.inspectCopy(log, step)
  if isForeign(log.head, step) then return 'foreign' end
  dropIfPartial(log)
  local head = log.head
  if not head.settings then return { '', '', 0, now } end
  return { versionOf(head), head.first, head.copy.editedAt, now }
end

-- Without step.head, deletes the copy. With step.start, replaces it.
function steps.extendCopy(log, step)
  if isForeign(log.head, step) then return 'foreign' end
  dropIfPartial(log)
  if log.head.settings and versionOf(log.head) ~= step.version then return 'changed' end
  if not log.head.settings and not step.start then return steps.inspectCopy(log, step) end
  if step.head and isOutOfMemory then return 'full' end
  if step.start or not step.head then clear(log) end
  if not step.head then return steps.inspectCopy(log, step) end
  if step.start then log.head, log.isNew = step.start, true end
  local head, at = log.head, step.at
  for _, field in ipairs({ 'settings', 'isClosed', 'failure', 'isStopRequested', 'lastTime', 'order', 'holdMs' }) do
    head[field] = step.head[field]
  end
  head.heldAt = head.holdMs and now
  for index, size in ipairs(step.sizes) do
    head.era = step.era
    put(log, struct.pack('>I${TIME_BYTES}', step.times[index]) .. newBytes:sub(at + 1, at + size))
    at = at + size
  end
  loadProducers(log, step.producers)
  head.copy = { move = step.move, count = head.count, stamp = step.stamp, editedAt = step.editedAt }
  head.copy.producers = head.producerWrites
  touch(log, step.head.writtenAt)
  trim(log)
  return steps.inspectCopy(log, step)
end
`;
