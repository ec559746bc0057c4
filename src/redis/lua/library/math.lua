-- Lua 5.1's `math`, which accepts numerals in strings, and fractions in place of integers.

local _, support = ...
local whole, integer = support.whole, support.integer

local library = { ceil = math.ceil, floor = math.floor, huge = math.huge, pi = math.pi }

for name in string.gmatch("abs acos asin atan cos deg log rad sin sqrt tan", "%a+") do
  library[name] = function(number) return whole(math[name](number)) end
end

for _, name in ipairs({ "max", "min" }) do
  library[name] = function(...)
    local values, best = { ... }, nil
    for index = 1, math.max(select("#", ...), 1) do
      local value = values[index]
      value = tonumber(value) or support.bad_argument(value, index, name, "number")
      best = math[name](best or value, value)
    end
    return whole(best)
  end
end

function library.atan2(y, x) return whole(math.atan(y, x)) end
function library.fmod(dividend, divisor) return whole(math.fmod(dividend + 0.0, divisor)) end
function library.log10(number) return whole(math.log(number, 10)) end
library.mod = library.fmod

-- Powers stay floats, because a product of integers could wrap.
library.exp = math.exp
function library.ldexp(mantissa, exponent) return mantissa * 2 ^ exponent end
function library.pow(base, exponent) return base ^ exponent end

function library.frexp(number)
  number = number + 0.0
  if number == 0 or number - number ~= 0 then return whole(number), 0 end
  local exponent = 0
  while math.abs(number) >= 1 do number, exponent = number / 2, exponent + 1 end
  while math.abs(number) < 0.5 do number, exponent = number * 2, exponent - 1 end
  return number, exponent
end

function library.modf(number)
  local integral, fraction = math.modf(number)
  return whole(integral), whole(fraction)
end

function library.random(low, high)
  if not low then return math.random() end
  if not high then return math.random(1, integer(low, 1, "random")) end
  return math.random(integer(low, 1, "random"), integer(high, 2, "random"))
end

-- The next run continues from a seed that this script did not choose.
function library.randomseed(seed)
  support.next_seed = support.next_seed or math.random(0)
  math.randomseed(integer(seed, 1, "randomseed"))
end

return library
