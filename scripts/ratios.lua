-- The wrk script of scripts/ratios. Its arguments are the kind of request, the number of keys, and
-- the value to write. It presents the token in CAUSET_TOKEN, if that is set.

local HEADERS = { ["Content-Type"] = "application/json" }
local TOKEN = os.getenv("CAUSET_TOKEN")
HEADERS["Authorization"] = TOKEN and "Bearer " .. TOKEN

function init(args)
  kind, keys, value = args[1], tonumber(args[2]), args[3]
  metadata = "null"
end

function request()
  local number = math.random(keys) - 1
  local key = string.format("key-%016d", number)
  if kind == "put" then
    return wrk.format("PUT", "/kvs/" .. key, HEADERS, '{"value":"' .. value .. '","causal-metadata":' .. metadata .. "}")
  elseif kind == "get" then
    return wrk.format("GET", "/kvs/" .. key, HEADERS, '{"causal-metadata":' .. metadata .. "}")
  elseif kind == "list" then
    return wrk.format("GET", "/kvs?limit=100&after=" .. key, { Authorization = HEADERS["Authorization"] })
  end
  -- etcd expects base64. The key and the value qualify, because they have only digits and letters.
  return wrk.format("POST", "/v3/kv/put", HEADERS, string.format('{"key":"%020d","value":"%s"}', number, value))
end

-- Each request carries the metadata of the latest response, as a real client's does.
function response(status, headers, body)
  metadata = string.match(body, '"causal%-metadata":(%b{})') or metadata
end

function done(summary)
  local errors = summary.errors
  io.write(string.format('RESULT {"requests":%d,"seconds":%.3f,"errors":%d}\n', summary.requests, summary.duration / 1e6,
    errors.connect + errors.read + errors.write + errors.timeout + errors.status))
end
