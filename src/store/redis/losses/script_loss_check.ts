/** The part of the script that ends a loss check: see "Losses" in ../README.md. */
import { ERAS_PER_MS } from "../../../lib/offset.ts";

export const LOSS_CHECKS: string = `
local function saveBoundaries()
  writes = writes + 1
  saveStamp()
  redis.call('SET', BOUNDARIES, cmsgpack.pack(boundaries))
end

-- The floor is above the eras that began during the check, because their readers have not been told either.
local function recordLoss(lostAt)
  local eraFloor = newEra(math.max(lostAt * ${ERAS_PER_MS}, boundaries.eraFloor))
  local time = math.floor(eraFloor / ${ERAS_PER_MS})
  boundaries.generation = math.max(time * 100 + clock[2] % 100, epoch * 100 + 100)
  boundaries.eraFloor, boundaries.lostAt = eraFloor, lostAt
end

-- Answers with the nodes that have not reported yet.
function steps.report(_, step)
  local doubt, missing, isNews = boundaries.doubt, {}, false
  if not doubt then return 0 end
  for _, node in ipairs(step.awaited) do
    if doubt.nodes[node] == nil then doubt.nodes[node], isNews = false, true end
  end
  for _, node in ipairs(step.from) do
    if not doubt.nodes[node] then doubt.nodes[node], isNews = true, true end
  end
  for node, hasReported in pairs(doubt.nodes) do
    if not hasReported then missing[#missing + 1] = node end
  end
  if #missing == 0 or step.givesUp == epoch then
    if #missing > 0 or doubt.isLossy or not doubt.hasWitness then recordLoss(epoch) end
    boundaries.doubt, isNews = nil, true
  end
  if isNews then saveBoundaries() end
  return boundaries.doubt and missing or 0
end
`;
