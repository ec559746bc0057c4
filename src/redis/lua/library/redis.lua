-- The `redis` table of Redis 7.0. Its replication settings are accepted and have no effect.

local native, support = ...
local select, yield, CALL = select, coroutine.yield, support.CALL

local redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = "7.0.0", REDIS_VERSION_NUM = 0x070000,
}

local function demand(condition, message)
  if not condition then error({ err = "ERR " .. message }) end
end

-- Returns an error's message, or else nil and the reply.
local function call(values, count)
  if support.is_inline then return yield(CALL, values, support.is_resp3, count) end
  return native.call(values, count, support.is_resp3)
end

function redis.call(...)
  local message, reply = call({ ... }, select("#", ...))
  if message then error({ err = message }) end
  return reply
end

function redis.pcall(...)
  local message, reply = call({ ... }, select("#", ...))
  return message and { err = message } or reply
end

local function misuse(...)
  if select("#", ...) ~= 1 or type((...)) ~= "string" then
    return { err = "ERR wrong number or type of arguments" }
  end
end

function redis.status_reply(...)
  return misuse(...) or { ok = ... }
end

function redis.error_reply(...)
  local refusal = misuse(...)
  if refusal then return refusal end
  local text = string.gsub(..., "^%-", "")
  return { err = string.find(text, " ", 1, true) and text or "ERR " .. text }
end

local function text_or_empty(value)
  return (type(value) == "string" or type(value) == "number") and support.text(value) or ""
end

function redis.sha1hex(...)
  demand(select("#", ...) == 1, "wrong number of arguments")
  return support.checked(native.sha1hex, text_or_empty(...))
end

function redis.log(level, ...)
  local words = table.pack(...)
  demand(words.n > 0, "redis.log() requires two arguments or more.")
  level = tonumber(level)
  demand(level, "First argument must be a number (log level).")
  demand(level >= 0 and level < 4, "Invalid debug level.")
  for index = 1, words.n do words[index] = text_or_empty(words[index]) end
  native.log(support.join(words, " "))
end

function redis.setresp(...)
  demand(select("#", ...) == 1, "redis.setresp() requires one argument.")
  local version = tonumber(...)
  demand(version == 2 or version == 3, "RESP version must be 2 or 3.")
  support.is_resp3 = version == 3
end

function redis.set_repl(...)
  demand(select("#", ...) == 1, "redis.set_repl() requires one argument.")
  local flags = tonumber(...) or 0
  demand(flags >= 0 and flags < 4,
    "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
end

function redis.replicate_commands() return true end
function redis.breakpoint() return false end
function redis.debug() end

return redis
