-- Redis' `struct`, without alignment, on top of Lua 5.4's string.pack.

local _, support = ...

local library = {}

-- Iterates over a format. It yields each option's letter, its size, and string.pack's format.
local function options(format)
  local order, next_option = "=", string.gmatch(support.text(format, 1, "struct"), "(.)(%d*)")
  return function()
    for letter, size in next_option do
      if letter == "<" or letter == ">" then
        order = letter
      elseif string.find("bBhHlLTiIfdcsx", letter, 1, true) then
        if letter == "c" and size == "" then size = "1" end
        return letter, tonumber(size), order .. (letter == "s" and "z" or letter) .. size
      elseif letter ~= " " then
        support.fail("invalid format option '" .. letter .. "'")
      end
    end
  end
end

local function pack_one(letter, size, format, value, position)
  if letter == "x" or letter == "f" or letter == "d" then return string.pack(format, value) end
  if letter == "s" then return support.text(value, position, "pack") .. "\0" end
  if letter == "c" then
    value = support.text(value, position, "pack")
    if #value < size then support.fail("string too short") end
    return size == 0 and value or string.sub(value, 1, size)
  end
  local width = string.packsize(format)
  local bits = support.unsigned(value, position, "pack") & ((1 << 8 * width) - 1)
  return string.pack(string.sub(format, 1, 1) .. "I" .. width, bits)
end

function library.pack(format, ...)
  local values, index, parts = { ... }, 0, {}
  for letter, size, option in options(format) do
    if letter ~= "x" then index = index + 1 end
    parts[#parts + 1] = pack_one(letter, size, option, values[index], index + 1)
  end
  return support.join(parts, "")
end

function library.unpack(format, data, position)
  local values = {}
  position = position or 1
  for letter, size, option in options(format) do
    if letter == "c" and size == 0 then
      option = "c" .. support.integer(table.remove(values), 1, "unpack")
    end
    if letter == "x" then
      position = position + 1
    else
      local value
      value, position = string.unpack(option, data, position)
      if string.find("ILT", letter, 1, true) and value < 0 then value = value + 2.0 ^ 64 end
      values[#values + 1] = type(value) == "number" and support.whole(value) or value
    end
  end
  values[#values + 1] = position
  return table.unpack(values)
end

function library.size(format)
  local total = 0
  for _, _, option in options(format) do total = total + string.packsize(option) end
  return total
end

return library
