-- Lua 5.1's `string`. Scripts' patterns go to the matcher in pattern.rs, which can be stopped.

local native, support = ...
local text, integer, checked = support.text, support.integer, support.checked
local announce, sub = support.announce, string.sub

local library = {}

for _, name in ipairs({ "lower", "reverse", "upper" }) do
  library[name] = function(subject)
    subject = text(subject, 1, name)
    announce(#subject)
    return string[name](subject)
  end
end

function library.len(subject)
  return #text(subject, 1, "len")
end

function library.sub(subject, first, last)
  return sub(text(subject, 1, "sub"), integer(first, 2, "sub"), integer(last or -1, 3, "sub"))
end

function library.byte(subject, first, last)
  first = integer(first or 1, 2, "byte")
  return string.byte(text(subject, 1, "byte"), first, integer(last or first, 3, "byte"))
end

function library.char(...)
  local codes = table.pack(...)
  for index = 1, codes.n do codes[index] = integer(codes[index], index, "char") end
  announce(codes.n)
  return string.char(table.unpack(codes, 1, codes.n))
end

function library.rep(subject, count)
  subject, count = text(subject, 1, "rep"), integer(count, 2, "rep")
  if subject == "" then return "" end
  announce(1.0 * #subject * count)
  return string.rep(subject, count)
end

local ESCAPES = { ['"'] = '\\"', ["\\"] = "\\\\", ["\n"] = "\\\n", ["\r"] = "\\r", ["\0"] = "\\000" }

-- Lua 5.4 would write all control characters as numbers.
local function quoted(value, index, name)
  value = text(value, index, name)
  announce(#value)
  return '"' .. string.gsub(value, '["\\\n\r\0]', ESCAPES) .. '"'
end

local unsigned = support.unsigned
local CONVERSIONS = {
  c = integer, d = integer, i = integer, o = unsigned, u = unsigned, x = unsigned, X = unsigned,
  q = quoted, s = text,
}

-- C ignores these flags, and Lua 5.4 refuses them.
local IDLE_FLAGS = {
  c = "[+ #0]", d = "#", i = "#", o = "[+ ]", s = "[+ #0]", u = "[+ #]", x = "[+ ]", X = "[+ ]",
}

local function translate_directive(flags, size, letter)
  if letter == "q" then return "%s" end
  local idle = IDLE_FLAGS[letter]
  return idle and "%" .. string.gsub(flags, idle, "") .. size .. letter
end

-- An estimate suffices, because digits are quick to compare.
local NUMERAL_BYTES = 32

function library.format(template, ...)
  template = text(template, 1, "format")
  local values, index, length = table.pack(...), 0, #template
  local has_quotes = false
  for letter in string.gmatch(template, "%%[-+ #%d.]*(.?)") do
    if letter == "p" then support.fail("invalid option '%p' to 'format'") end
    if letter ~= "%" then index = index + 1 end
    local convert = CONVERSIONS[letter]
    if convert then values[index] = convert(values[index], index + 1, "format") end
    has_quotes = has_quotes or convert == quoted
    local is_text = convert == text or convert == quoted
    length = length + (is_text and #values[index] or NUMERAL_BYTES)
  end
  announce(length)
  if has_quotes or #template < 4096 and string.find(template, "%%%-?[+ #0]") then
    support.announce_callbacks(#template // 2)
    template = string.gsub(template, "%%([-+ #0]*)([%d.]*)(.?)", translate_directive)
  end
  return string.format(template, table.unpack(values, 1, values.n))
end

local function search(name, subject, pattern, start, is_plain)
  start = integer(start or 1, 3, name)
  if start < 0 then start = #subject + start + 1 end
  local offset = math.min(math.max(start, 1) - 1, #subject)
  return checked(native.find, subject, text(pattern, 2, name), offset, is_plain)
end

local function or_nil(first, ...)
  return first, ...
end

-- Returns a match's captures, or the whole match if the pattern has none.
local function captures(subject, first, last, ...)
  if not first then return nil end
  if ... then return ... end
  return sub(subject, first, last)
end

function library.find(subject, pattern, start, is_plain)
  pattern = text(pattern, 2, "find")
  is_plain = is_plain or #pattern < 4096 and not string.find(pattern, "[$^*+?.([%%-]")
  return or_nil(search("find", text(subject, 1, "find"), pattern, start, is_plain))
end

function library.match(subject, pattern, start)
  subject = text(subject, 1, "match")
  return captures(subject, search("match", subject, pattern, start))
end

function library.gmatch(subject, pattern)
  subject, pattern = text(subject, 1, "gmatch"), text(pattern, 2, "gmatch")
  if sub(pattern, 1, 1) == "^" then pattern = "%" .. pattern end
  local offset = 0
  local function advance(first, last, ...)
    if first then offset = math.max(first, last) end
    return captures(subject, first, last, ...)
  end
  return function() return advance(checked(native.find, subject, pattern, offset)) end
end
library.gfind = library.gmatch

-- Returns a function from a match's positions and captures to its replacement.
local function replacer(subject, replacement)
  if type(replacement) == "function" then
    return function(...) return replacement(captures(subject, ...)) end
  elseif type(replacement) == "table" then
    return function(...) return replacement[captures(subject, ...)] end
  end
  replacement = text(replacement, 3, "gsub")
  if not string.find(replacement, "%", 1, true) then
    return function() return replacement end
  end
  return function(first, last, ...)
    local values = { [0] = sub(subject, first, last), captures(subject, first, last, ...) }
    support.announce_callbacks(#replacement // 2)
    return string.gsub(replacement, "%%(.)", function(character)
      local index = tonumber(character)
      return not index and character or values[index] or support.fail("invalid capture index")
    end)
  end
end

function library.gsub(subject, pattern, replacement, most)
  subject, pattern = text(subject, 1, "gsub"), text(pattern, 2, "gsub")
  most = integer(most or #subject + 1, 4, "gsub")
  if sub(pattern, 1, 1) == "^" then most = math.min(most, 1) end
  local replace = replacer(subject, replacement)
  local parts, count, copied, offset, length = {}, 0, 0, 0, #subject
  local function append(first, last, ...)
    if not first then return false end
    local value = text(replace(first, last, ...) or sub(subject, first, last), 3, "gsub")
    count, length = count + 1, length + #value
    parts[count] = sub(subject, copied + 1, first - 1) .. value
    copied, offset = last, math.max(first, last)
    return true
  end
  while count < most and append(checked(native.find, subject, pattern, offset)) do end
  parts[count + 1] = sub(subject, copied + 1)
  announce(length)
  return table.concat(parts), count
end

return library
