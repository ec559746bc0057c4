-- Redis' `cmsgpack`: MessagePack without the binary and extension types.

local _, support = ...
local pack = string.pack

-- As in Redis, a deeper table is packed as nil.
local NESTING_MAX = 16

local function pack_number(number)
  local integer = math.tointeger(number)
  if not integer then
    local is_single = string.unpack("f", pack("f", number)) == number
    return is_single and pack(">Bf", 0xca, number) or pack(">Bd", 0xcb, number)
  end
  if integer >= -32 and integer < 128 then return pack("b", integer) end
  for step = 0, 3 do
    local width = 1 << step
    if integer >= 0 and integer >> 8 * width == 0 then
      return pack(">BI" .. width, 0xcc + step, integer)
    elseif integer < 0 and ~integer >> (8 * width - 1) == 0 then
      return pack(">Bi" .. width, 0xd0 + step, integer)
    end
  end
end

local function header(count, short_tag, short_max, long_tag)
  if count <= short_max then return pack("B", short_tag + count) end
  return count <= 0xffff and pack(">BI2", long_tag, count) or pack(">BI4", long_tag + 1, count)
end

local function precedes(left, right)
  local kind = type(left)
  if kind ~= type(right) then return kind < type(right) end
  if kind == "string" or kind == "number" then return left < right end
  return not left and right
end

-- The order of `next` differs between states, and one table must always give the same bytes.
local function sorted_keys(map)
  local keys = {}
  for key in next, map do keys[#keys + 1] = key end
  support.announce_callbacks(#keys * #keys)
  table.sort(keys, precedes)
  return keys
end

local function write(emit, value, depth)
  local kind = type(value)
  if kind == "string" then
    emit(#value > 31 and #value < 256 and pack("BB", 0xd9, #value)
      or header(#value, 0xa0, 31, 0xda))
    emit(value)
  elseif kind == "number" then
    emit(pack_number(value))
  elseif kind == "boolean" then
    emit(value and "\xc3" or "\xc2")
  elseif kind == "table" and depth < NESTING_MAX then
    local count, greatest = 0, 0
    for key in next, value do
      count = count + 1
      greatest = math.max(greatest, math.type(key) == "integer" and key > 0 and key or math.huge)
    end
    if greatest == count then
      emit(header(count, 0x90, 15, 0xdc))
      for index = 1, count do write(emit, value[index], depth + 1) end
    else
      emit(header(count, 0x80, 15, 0xde))
      for _, key in ipairs(sorted_keys(value)) do
        write(emit, key, depth + 1)
        write(emit, value[key], depth + 1)
      end
    end
  else
    emit("\xc0")
  end
end

-- The format of the number or length that follows each tag.
local FORMATS = {
  [0xca] = ">f", [0xcb] = ">d",
  [0xcc] = ">I1", [0xcd] = ">I2", [0xce] = ">I4", [0xcf] = ">I8",
  [0xd0] = ">i1", [0xd1] = ">i2", [0xd2] = ">i4", [0xd3] = ">i8",
  [0xd9] = ">I1", [0xda] = ">I2", [0xdb] = ">I4",
  [0xdc] = ">I2", [0xdd] = ">I4", [0xde] = ">I2", [0xdf] = ">I4",
}

-- Each reader returns a value and the position after it.
local read

local function read_bytes(data, at, count)
  if at + count - 1 > #data then support.fail("Missing bytes in input.") end
  return string.sub(data, at, at + count - 1), at + count
end

local function read_table(data, at, count, has_keys)
  local result = {}
  for index = 1, count do
    local key = index
    if has_keys then key, at = read(data, at) end
    result[key], at = read(data, at)
  end
  return result, at
end

function read(data, at)
  local tag = string.byte(data, at) or support.fail("Missing bytes in input.")
  at = at + 1
  if tag < 0x80 then return tag, at end
  if tag < 0xa0 then return read_table(data, at, tag & 15, tag < 0x90) end
  if tag < 0xc0 then return read_bytes(data, at, tag & 31) end
  if tag == 0xc0 then return nil, at end
  if tag == 0xc2 or tag == 0xc3 then return tag == 0xc3, at end
  if tag >= 0xe0 then return tag - 256, at end
  local format = FORMATS[tag] or support.fail("Bad data format in input.")
  local bytes, after = read_bytes(data, at, string.packsize(format))
  local number = string.unpack(format, bytes)
  if tag >= 0xdc then return read_table(data, after, number, tag >= 0xde) end
  if tag >= 0xd9 then return read_bytes(data, after, number) end
  return support.whole(number), after
end

local library = {}

function library.pack(...)
  local values, parts, length = table.pack(...), {}, 0
  if values.n == 0 then
    support.fail("bad argument #0 to 'pack' (MessagePack pack needs input.)")
  end
  local function emit(bytes)
    parts[#parts + 1] = bytes
    length = length + #bytes
  end
  for index = 1, values.n do write(emit, values[index], 0) end
  support.announce(length)
  return table.concat(parts)
end

-- Returns the next offset, or -1 at the end, and up to `limit` values.
function library.unpack_limit(data, limit, offset)
  data = support.text(data, 1, "unpack")
  local values, count, at = {}, 0, support.integer(offset or 0, 3, "unpack") + 1
  while at <= #data and count < limit do
    count = count + 1
    values[count], at = read(data, at)
  end
  return at > #data and -1 or at - 1, table.unpack(values, 1, count)
end

function library.unpack_one(data, offset)
  return library.unpack_limit(data, 1, offset)
end

function library.unpack(data)
  return select(2, library.unpack_limit(data, math.huge))
end

return library
