return type(nil), type(1), type('a'), type({}), type(type), type(true), type(coroutine.create(function() end))
--> true "nil" "number" "string" "table" "function" "boolean" "thread"

return tostring(nil), tostring(true), tostring(12), tostring('x'), tostring(1.5)
--> true "nil" "true" "12" "x" "1.5"

return string.match(tostring({}), '^table: 0x%x+$') ~= nil, string.match(tostring(print or type), '^function: ') ~= nil, tostring(type) == tostring(type)
--> false "user_script:1: Script attempted to access nonexistent global variable 'print'"

return tonumber('10'), tonumber(' 10 '), tonumber('10x'), tonumber(''), tonumber(' '), tonumber('1e1'), tonumber('.5'), tonumber('5.'), tonumber('.')
--> true 10 10 nil nil nil 10 0.5 5 nil

return tonumber('0x10'), tonumber('0x'), tonumber('-0x10'), tonumber('0xg'), tonumber('+5'), tonumber('- 5'), tonumber('1 2')
--> true 16 nil -16 nil 5 nil nil

return tonumber('inf'), tonumber('-inf'), tonumber('infinity'), tonumber('1e400'), tonumber('1e-400')
--> true inf -inf inf inf 0

return tonumber('10', 2), tonumber('ff', 16), tonumber('0xff', 16), tonumber('zz', 36), tonumber('8', 8), tonumber('-11', 2), tonumber('7fffffffffffffff', 16)
--> true 2 255 255 1295 nil 1.844674407371e+19 9.2233720368548e+18

return tonumber(' 11 ', 2), tonumber('1.5', 10), tonumber('', 16), tonumber(nil), tonumber({}), tonumber(true), tonumber(10, 16)
--> true 3 1.5 nil nil nil nil 16

return tonumber('0x1p4'), tonumber('0x.8'), tonumber('1e'), tonumber('1e+'), tonumber('1E5'), tonumber('00012'), tonumber('123456789012345678901234567890')
--> true 16 0.5 nil nil 100000 12 1.2345678901235e+29

return select('#'), select('#', nil), select(2, 'a', 'b', 'c'), select(-1, 'a', 'b', 'c')
--> true 0 1 "b" "c"

return select(-2, 'a', 'b', 'c')
--> true "b" "c"

return select(5, 1, 2)
--> true

return unpack({1, 2, 3}), unpack({1, 2, 3}, 2), unpack({1, 2, 3}, 2, 3)
--> true 1 2 2 3

return unpack({1, 2, 3}, -1, 1)
--> true nil nil 1

return rawequal('a', 'a'), rawequal({}, {}), rawequal(1, 1), rawequal(1, '1')
--> true true false true false

local t = setmetatable({}, {__metatable = 'locked'}) return getmetatable(t), pcall(setmetatable, t, {})
--> true "locked" false "cannot change a protected metatable"

return getmetatable('').__index == string, getmetatable(1), getmetatable({})
--> true true nil nil

return next({}), next({5}), next({a = 1})
--> true nil 1 "a" 1

return rawset({}, 'a', 1)
--> true {["a"]=1}

local t = setmetatable({}, {__index = function() return 1 end, __newindex = function() end}) t.x = 5 return rawget(t, 'x'), t.x, rawset(t, 'x', 6).x
--> true nil 1 6

local f = loadstring('return 1, ...') return f(2, 3)
--> true 1 2 3

local n = 0 local f = load(function() n = n + 1 if n < 4 then return ({'return ', '1 + ', '2'})[n] end end) return f()
--> true 3

return pcall(load, 5)
--> true false "bad argument #1 to '?' (function expected, got number)"

return _VERSION, _G._VERSION, _G._G == _G, _G.string == string
--> true "Lua 5.1" "Lua 5.1" true true

local s = 0 for i, v in ipairs({5, 6, 7}) do s = s + i * v end return s
--> true 38

return pcall(function(...) return select('#', ...), ... end, 1, nil, 3, nil)
--> true true 4 1 nil 3 nil

return type(collectgarbage()), type(collectgarbage('count')), collectgarbage('stop')
--> true "number" "number" 0

return collectgarbage('nonsense')
--> false "user_script:1: bad argument #1 to 'collectgarbage' (invalid option 'nonsense')"

return type(gcinfo())
--> true "number"

return tostring(setmetatable({}, {__tostring = function() return 5 end}))
--> true 5

return tostring(-0), tostring(1e300 * 1e10), tostring(2 ^ 31), tostring(-2 ^ 31), tostring(1234567.125)
--> true "-0" "inf" "2147483648" "-2147483648" "1234567.125"

return 0.1 + 0.2, 1e14 + 0.5, 99999999999999, 999999999999999, 1234567890123.45, 0.00001234, 5e-324, 1.7976931348623157e308
--> true 0.3 1e+14 99999999999999 1e+15 1234567890123.4 1.234e-05 4.9406564584125e-324 1.7976931348623e+308

return 0.000123456789012345, 12345678901234.5, 1234567890123456, 0.30000000000000004, 2.5, 1e21, 123e-7
--> true 0.00012345678901234 12345678901234 1.2345678901235e+15 0.3 2.5 1e+21 1.23e-05
