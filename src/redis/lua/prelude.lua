-- Builds the scripts' environment, and returns it with the function that runs a script.
--
-- This file and those in library/ see Lua's real globals. A script sees only `exposed`, through
-- read-only proxies. Inside this file and library/, strings' methods are the sandbox's versions.

local native, seed = ...
local type, error, pcall, xpcall, select = type, error, pcall, xpcall, select
local tonumber, math_type, tointeger = tonumber, math.type, math.tointeger
local yield = coroutine.yield

-- What a run tells execution.rs when it yields or returns. A pause tells nothing.
local CALL, MOVE, RESULT = 1, 2, 3

-- What the libraries share. `is_inline`, `is_resp3` and `next_seed` belong to the current run.
-- Lua's own seed is the second and the state's address, which the next state often repeats.
local support = { CALL = CALL, is_inline = false, is_resp3 = false, next_seed = seed }

local function fail(message)
  error("user_script:" .. native.line() .. ": " .. message, 0)
end
support.fail = fail

local function conclude(work, a, b, c, d, status, ...)
  if not status then return ... end
  if status ~= true then fail(status) end
  yield()
  return conclude(work, a, b, c, d, work(a, b, c, d))
end

-- Calls a native function until the guard lets it finish. Raises its error, or returns its results.
local function checked(work, a, b, c, d)
  return conclude(work, a, b, c, d, work(a, b, c, d))
end
support.checked = checked

-- The guard --------------------------------------------------------------------------------------

-- An inline run must be able to yield, and its guard must know the length of its longest string.

local UNREPORTED_STRING_MAX = 256

-- Moves the run to a thread of its own.
local function move()
  if support.is_inline then yield(MOVE) end
end
support.move = move

-- Announces that C code will call `count` short functions of a library, in which Lua cannot yield.
function support.announce_callbacks(count)
  if count > 16 then move() end
  -- Like any native work, this pauses first if the slice is over.
  if support.is_inline then checked(native.admit_string, 0) end
end

-- Announces a string. Lua builds it in a buffer, and then copies it.
function support.announce(length)
  if length <= UNREPORTED_STRING_MAX then return end
  length = math.floor(math.min(length, 2 ^ 40))
  if support.is_inline then checked(native.admit_string, length) end
  if length > 4096 then checked(native.make_room, 2 * length) end
end

function support.join(strings, separator)
  local length = 0
  for index = 1, #strings do length = length + #strings[index] + #separator end
  support.announce(length)
  return table.concat(strings, separator)
end

-- Arguments --------------------------------------------------------------------------------------

function support.bad_argument(value, position, name, expected)
  local text = "bad argument #%d to '%s' (%s expected, got %s)"
  fail(string.format(text, position, name, expected, type(value)))
end

-- Makes a whole number an integer, of which `..` shows all digits.
local function whole(number)
  return number > -2 ^ 53 and number < 2 ^ 53 and tointeger(number) or number
end
support.whole = whole

-- These two convert an argument as Lua 5.1 does.
function support.text(value, position, name)
  if type(value) == "string" then return value end
  if type(value) ~= "number" then support.bad_argument(value, position, name, "string") end
  return string.format("%.14g", value)
end

function support.integer(value, position, name)
  if math_type(value) == "integer" then return value end
  local number = tonumber(value) or support.bad_argument(value, position, name, "number")
  return tointeger((math.modf(number))) or math.mininteger
end

-- Like `integer`, but returns the bits of a number that needs all 64.
function support.unsigned(value, position, name)
  local number = tonumber(value)
  local needs_all_bits = number and number >= 2 ^ 63 and number < 2 ^ 64
  return support.integer(needs_all_bits and number - 2 ^ 64 or value, position, name)
end

-- Read-only tables -------------------------------------------------------------------------------

local contents = {}

local function refuse_write()
  fail("Attempt to modify a readonly table")
end

local function read_only(content)
  local metatable = { __index = content, __newindex = refuse_write, __metatable = false }
  local proxy = setmetatable({}, metatable)
  contents[proxy] = content
  return proxy
end

local exposed = {
  _VERSION = "Lua 5.1",
  assert = assert,
  error = error,
  rawequal = rawequal,
  select = select,
  type = type,
}
exposed._G = read_only(exposed)

-- A library is compiled when a script first names it.
setmetatable(exposed, {
  __index = function(_, name)
    local build = type(name) == "string" and checked(native.compile_library, name)
    if not build then
      fail("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'")
    end
    exposed[name] = read_only(build(native, support))
    return exposed[name]
  end,
})

function exposed.rawset(target, key, value)
  if contents[target] then error("Attempt to modify a readonly table", 0) end
  return rawset(target, key, value)
end
support.rawset = exposed.rawset

function exposed.rawget(target, key)
  return rawget(contents[target] or target, key)
end

function exposed.next(target, key)
  return next(contents[target] or target, key)
end

function exposed.pairs(target)
  if type(target) ~= "table" then support.bad_argument(target, 1, "pairs", "table") end
  return contents[target] and exposed.next or next, target, nil
end

local function next_raw_item(list, index)
  local value = rawget(list, index + 1)
  if value ~= nil then return index + 1, value end
end

-- Lua 5.1 ignores __index here.
function exposed.ipairs(list)
  if type(list) ~= "table" then support.bad_argument(list, 1, "ipairs", "table") end
  if getmetatable(list) == nil then return ipairs(list) end
  return next_raw_item, list, 0
end

-- Metatables -------------------------------------------------------------------------------------

-- A table gets a private copy of these fields. The copy can never gain __gc or __close, which may
-- run without the hook, or __len or __mode, which can make Lua's C code loop for long.
local EVENTS = {
  "__add", "__call", "__concat", "__div", "__eq", "__index", "__le", "__lt", "__metatable",
  "__mod", "__mul", "__newindex", "__pow", "__sub", "__tostring", "__unm",
}
local ORIGINAL = {}

function exposed.setmetatable(target, original)
  if contents[target] then refuse_write() end
  if type(original) ~= "table" then return setmetatable(target, original) end
  -- C code calls some metamethods, and Lua cannot yield within those.
  move()
  local copy = { [ORIGINAL] = original }
  for _, event in ipairs(EVENTS) do copy[event] = rawget(original, event) end
  if type(copy.__call) ~= "function" then copy.__call = nil end
  -- Constructors often set __index after the metatable.
  copy.__index = copy.__index or function(object, key)
    local index = rawget(original, "__index")
    if type(index) == "function" then return index(object, key) end
    return index and index[key]
  end
  return setmetatable(target, copy)
end

function exposed.getmetatable(target)
  local copy = getmetatable(target)
  return type(copy) == "table" and rawget(copy, ORIGINAL) or copy
end

getmetatable("").__index = contents[exposed.string]
getmetatable("").__metatable = read_only({ __index = exposed.string })

-- Errors -----------------------------------------------------------------------------------------

-- Every way to catch an error passes through here, so that no script outlives a limit.
local function pass_limits(succeeded, ...)
  if not succeeded then
    native.check()
    local reason = ...
    if reason == "not enough memory" or type(reason) == "userdata" and reason ~= native.null then
      native.out_of_memory()
    end
  end
  return succeeded, ...
end

local function error_text(reason)
  local text = type(reason) == "table" and rawget(reason, "err")
  return type(text) == "string" and text
end

local function handle(handler, succeeded, ...)
  if succeeded then return true, ... end
  return false, (select(2, pass_limits(pcall(handler, (...)))))
end

local function simplify(reason)
  return error_text(reason) or reason
end

function exposed.pcall(...)
  return handle(simplify, pass_limits(pcall(...)))
end

-- The handler runs after the stack has unwound. Lua would run it without the hook.
function exposed.xpcall(body, handler)
  return handle(handler, pass_limits(pcall(body)))
end

local function resume(...)
  -- Each coroutine counts its own instructions, so short ones never reach the hook.
  native.check()
  return pass_limits(coroutine.resume(...))
end

local function raise_again(succeeded, ...)
  if not succeeded then error((...), 0) end
  return ...
end

-- The coroutine of the run itself, which scripts take for the main thread.
local root

-- The hook can suspend only the innermost coroutine.
local function create(body)
  move()
  return coroutine.create(body)
end

exposed.coroutine = read_only({
  create = create,
  resume = resume,
  status = coroutine.status,
  yield = function(...)
    if coroutine.running() == root then
      error("attempt to yield across metamethod/C-call boundary", 0)
    end
    return yield(...)
  end,
  running = function()
    local thread = coroutine.running()
    return thread ~= root and thread or nil
  end,
  wrap = function(body)
    local thread = create(body)
    return function(...) return raise_again(resume(thread, ...)) end
  end,
})

-- Other globals ----------------------------------------------------------------------------------

function exposed.tostring(value)
  return type(value) == "number" and support.text(value) or tostring(value)
end

-- Converts an operand of `..`. Integers keep all their digits.
function exposed.__text(value)
  if math_type(value) == "float" then return string.format("%.14g", value) end
  return value
end

-- Reports the result of a chain of `..` to the guard.
function exposed.__joined(value)
  if support.is_inline and type(value) == "string" and #value > UNREPORTED_STRING_MAX then
    checked(native.admit_string, #value)
  end
  return value
end

-- Builds the table `arg` of a function with `...`.
exposed.__pack = table.pack

local FLOORED_DIVISOR = {
  __metatable = false,
  __mod = function(dividend, divisor) return dividend - dividend / divisor[1] // 1 * divisor[1] end,
}

-- Converts the right operand of `%`. Both versions of Lua agree on whole divisors other than 0.
local function convert_divisor(_, value)
  local number = tonumber(value)
  if not number or number ~= 0 and number % 1 == 0 then return value end
  -- C code calls the metamethod if the dividend is a string.
  support.announce_callbacks(1)
  return setmetatable({ number }, FLOORED_DIVISOR)
end

exposed.__divisor = setmetatable({}, {
  __metatable = false,
  __newindex = refuse_write,
  __pow = convert_divisor,
})
contents[exposed.__divisor] = {}

local NAMED_NUMBERS = { inf = math.huge, infinity = math.huge, nan = math.abs(0 / 0) }

-- The limit on the length keeps the match short, which the hook cannot interrupt.
local function split_numeral(text, pattern)
  if type(text) == "string" and #text < 160 then return string.match(string.lower(text), pattern) end
end

--- Lua 5.4 wraps large hexadecimal numbers around, such as a part of a hash. 5.1 gives a float.
local function unwrapped(number, digits)
  if not number or not digits or #digits < 16 then return number end
  local float = tonumber("0x" .. digits .. "p0")
  return float >= 2 ^ 63 and float or number
end

--- With a base, Lua 5.1 reads up to 64 bits without a sign, and gives the maximum for more.
local function parse_unsigned(text, base)
  local digits = base == 16 and split_numeral(text, "^%s*0x(%x+)%s*$")
    or split_numeral(text, "^%s*(%w+)%s*$")
  local wrapped = tonumber(digits or text, base)
  if not wrapped or not digits or base ^ #digits < 2 ^ 63 then return wrapped end
  local estimate = 0.0
  for digit in string.gmatch(digits, ".") do estimate = estimate * base + tonumber(digit, base) end
  -- The lowest bit stays, because it can decide the rounding.
  local number = wrapped < 0 and 2.0 * (wrapped >> 1 | wrapped & 1) or wrapped
  return estimate - number > 2 ^ 63 and 2 ^ 64 or number
end

function exposed.tonumber(value, base)
  base = base and support.integer(base, 2, "tonumber") or 10
  if base ~= 10 then return parse_unsigned(support.text(value, 1, "tonumber"), base) end
  local number = tonumber(value)
  if math_type(number) == "float" then return number end
  if number and value ~= number and #value > 17 then
    return unwrapped(number, split_numeral(value, "^%s*0x(%x+)%s*$"))
  end
  if number then return number end
  local sign, name = split_numeral(value, "^%s*([-+]?)(%a+)%s*$")
  number = NAMED_NUMBERS[name]
  return number and (sign == "-" and -number or number)
end

function exposed.collectgarbage(option)
  return option == "count" and collectgarbage("count") or 0
end

function exposed.gcinfo()
  return math.floor(collectgarbage("count"))
end

exposed.unpack = exposed.table.unpack

exposed.cjson = read_only({
  null = native.null,
  encode = function(value) return checked(native.encode_json, value) end,
  decode = function(text)
    return checked(native.decode_json, support.text(text, 1, "decode"))
  end,
})

-- Running ----------------------------------------------------------------------------------------

-- Memory can double many times between two hooks, so each collection adjusts the allowance too.
local sentinel = {}
function sentinel.__gc(object)
  setmetatable(object, sentinel)
  native.adjust_memory()
end
setmetatable({}, sentinel)

local error_line = 1

local function note_line(reason)
  error_line = native.line()
  return reason
end

-- Returns RESULT, the script's result and whether it chose RESP 3. After an error the result is a
-- function, which makes the error reply from the script's hash.
local function run(script, keys, arguments)
  if support.next_seed then
    math.randomseed(support.next_seed)
    support.next_seed = nil
  end
  root = coroutine.running()
  support.is_resp3 = false
  exposed.KEYS, exposed.ARGV = keys, arguments
  local succeeded, result = xpcall(script, note_line)
  exposed.KEYS, exposed.ARGV = false, false
  if succeeded then return RESULT, result, support.is_resp3 end
  pass_limits(false, result)
  local text = error_text(result)
    or "ERR " .. (type(result) == "table" and "unknown error" or exposed.tostring(result))
  text = string.gsub(text, "^ERR library:%d+:", "ERR user_script:" .. error_line .. ":")
  return RESULT, function(hash)
    return { err = text .. " script: " .. hash .. ", on @user_script:" .. error_line .. "." }
  end
end

return exposed._G, support, run
