-- Lua 5.1's `table`. A sparse table can have a huge length, so no C loop here depends on it alone.

local native, support = ...
local integer, type, rawget, getmetatable = support.integer, type, rawget, getmetatable

-- As in Redis. It also bounds the elements that Lua's own functions may shift in one call.
local ELEMENTS_MAX = 8000

local library = {}

local function length(list, name)
  if type(list) ~= "table" then support.bad_argument(list, 1, name, "table") end
  return #list
end

-- An inline run shifts no more in one call, because the hook does not see that work.
local INLINE_ELEMENTS_MAX = 64

local function is_quick_shift(list, position, last)
  local most = support.is_inline and INLINE_ELEMENTS_MAX or ELEMENTS_MAX
  return getmetatable(list) == nil and position >= 1 and last - position < most
end

function library.getn(list)
  return length(list, "getn")
end

function library.setn(list)
  length(list, "setn")
  support.fail("'setn' is obsolete")
end

function library.insert(list, ...)
  local last, count = length(list, "insert"), select("#", ...)
  if count == 1 then
    support.rawset(list, last + 1, ...)
    return
  end
  if count ~= 2 then support.fail("wrong number of arguments to 'insert'") end
  local position, value = ...
  position = integer(position, 2, "insert")
  if position <= last and is_quick_shift(list, position, last) then
    return table.insert(list, position, value)
  end
  for index = last, position, -1 do support.rawset(list, index + 1, rawget(list, index)) end
  support.rawset(list, position, value)
end

function library.remove(list, position)
  local last = length(list, "remove")
  position = integer(position or last, 2, "remove")
  if position < 1 or position > last then return end
  if is_quick_shift(list, position, last) then return table.remove(list, position) end
  local value = rawget(list, position)
  for index = position, last do support.rawset(list, index, rawget(list, index + 1)) end
  return value
end

function library.concat(list, separator, first, last)
  local size = length(list, "concat")
  separator = support.text(separator or "", 2, "concat")
  local parts, bytes = {}, 0
  for index = integer(first or 1, 3, "concat"), integer(last or size, 4, "concat") do
    local value = rawget(list, index)
    local kind = type(value)
    if kind == "number" then
      value = support.text(value)
    elseif kind ~= "string" then
      support.fail("invalid value (" .. kind .. ") at index " .. index .. " in table for 'concat'")
    end
    parts[#parts + 1] = value
    bytes = bytes + #value + #separator
  end
  support.announce(bytes)
  return table.concat(parts, separator)
end

function library.unpack(list, first, last)
  local size = length(list, "unpack")
  first, last = integer(first or 1, 2, "unpack"), integer(last or size, 3, "unpack")
  if last < first then return end
  if not math.ult(last - first, ELEMENTS_MAX - 1) then
    support.fail("too many results to unpack")
  end
  if last - first > 256 then support.checked(native.make_room, 64 * (last - first)) end
  if getmetatable(list) == nil then return table.unpack(list, first, last) end
  local copy = {}
  for index = first, last do copy[index] = rawget(list, index) end
  return table.unpack(copy, first, last)
end

local function ascending(left, right)
  return left < right
end

-- The comparator is always a Lua function, so the hook runs. Lua cannot yield within it.
function library.sort(list, precedes)
  if length(list, "sort") > 1 then support.move() end
  table.sort(list, precedes and function(left, right) return precedes(left, right) end or ascending)
end

function library.maxn(list)
  local greatest = 0
  for key in next, list do
    if type(key) == "number" and key > greatest then greatest = key end
  end
  return greatest
end

function library.foreach(list, visit)
  for key, value in next, list do
    local result = visit(key, value)
    if result ~= nil then return result end
  end
end

function library.foreachi(list, visit)
  for index = 1, length(list, "foreachi") do
    local result = visit(index, rawget(list, index))
    if result ~= nil then return result end
  end
end

return library
