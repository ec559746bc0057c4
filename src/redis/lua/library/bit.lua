-- LuaBitOp: operations on signed 32-bit integers.

local _, support = ...

local function unsigned(value)
  local number = tonumber(value) or support.bad_argument(value, 1, "tobit", "number")
  -- Adding this constant rounds the number into the low bits of the double.
  local bits = math.tointeger(number) or string.unpack("<I4", string.pack("<d", number + 0x1.8p52))
  return bits & 0xffffffff
end

local function signed(bits)
  return ((bits & 0xffffffff) ~ 0x80000000) - 0x80000000
end

local function fold(combine)
  return function(first, ...)
    local bits, others = unsigned(first), table.pack(...)
    for index = 1, others.n do bits = combine(bits, unsigned(others[index])) end
    return signed(bits)
  end
end

local function shift(move)
  return function(value, count) return signed(move(unsigned(value), unsigned(count) & 31)) end
end

return {
  band = fold(function(left, right) return left & right end),
  bor = fold(function(left, right) return left | right end),
  bxor = fold(function(left, right) return left ~ right end),
  lshift = shift(function(bits, count) return bits << count end),
  rshift = shift(function(bits, count) return bits >> count end),
  arshift = shift(function(bits, count) return signed(bits) >> count end),
  rol = shift(function(bits, count) return bits << count | bits >> (32 - count) end),
  ror = shift(function(bits, count) return bits >> count | bits << (32 - count) end),
  bnot = function(value) return signed(~unsigned(value)) end,
  bswap = function(value) return (string.unpack("<i4", string.pack(">I4", unsigned(value)))) end,
  tobit = function(value) return signed(unsigned(value)) end,
  tohex = function(value, digits)
    digits = signed(unsigned(digits or 8))
    local text = string.format(digits < 0 and "%08X" or "%08x", unsigned(value))
    return string.sub(text, 9 - math.min(math.abs(digits), 8))
  end,
}
