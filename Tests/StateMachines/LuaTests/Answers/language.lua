return 1 + 2 * 3 - 4 / 2, 2 ^ 3 ^ 2, -2 ^ 2, 7 % 3, -7 % 3, 7 % -3, 5.5 % 2
--> true 5 512 -4 1 2 -2 1.5

return 1 .. 2, 'a' .. 'b' .. 'c' .. 1.5, 10 .. ''
--> true "12" "abc1.5" "10"

return '10' + 5, '3' * '4', -'2', '0x10' + 0, 10 .. 20 + 1
--> true 15 12 -2 16 "1021"

return 1 < 2, 1 > 2, 1 <= 1, 1 >= 2, 1 == 1, 1 ~= 1, 'a' < 'b', 'a' == 'a', 'Z' < 'a', '' < 'a', 'a\0b' < 'a\0c'
--> true true false true false true false true true true true true

return 1 == '1', nil == false, {} == {}, 0 == -0
--> true false false false true

return not nil, not 0, not '', not not 1
--> true true false false true

return nil and 1, false or nil, 1 and 2, 1 or 2, nil or 'x', false and error('never')
--> true nil nil 2 1 "x" false

local a, b = 1, 2 a, b = b, a return a, b
--> true 2 1

local t = {1, 2, 3} local i = 1 i, t[i] = i + 1, 20 return i, t[1], t[2]
--> true 2 20 2

local a = {} local i = 3 i, a[i], a[i + 1] = 4, 20, 30 return i, a[3], a[4], a[5]
--> true 4 20 30 nil

local a, b, c = (function() return 1, 2, 3 end)() return a, b, c
--> true 1 2 3

local a, b, c = ((function() return 1, 2, 3 end)()) return a, b, c
--> true 1 nil nil

local function f() return 1, 2 end local t = {f(), f()} return #t, t[1], t[2], t[3]
--> true 3 1 1 2

local function f() return 1, 2 end local t = {f(), (f())} return #t
--> true 2

local function f(...) return select('#', ...), ... end return f(nil, nil)
--> true 2 nil nil

local function f(a, ...) local b, c = ... return a, b, c end return f(1, 2)
--> true 1 2 nil

local function f(...) return arg end return f(1, nil, 3)
--> true {[1]=1 [3]=3 ["n"]=3}

local function f(...) local x = ... return arg, x end return f(1, 2)
--> true nil 1

local function f(a, b) return a, b end return f(1), f(1, 2, 3)
--> true 1 1 2

local s = 0 for i = 1, 10 do s = s + i end return s
--> true 55

local s = 0 for i = 10, 1, -3 do s = s * 100 + i end return s
--> true 10070401

local n = 0 for i = 1, 0 do n = n + 1 end for i = 1.5, 3 do n = n + i end return n
--> true 4

local n = 0 for i = 0, 1, 0.1 do n = n + 1 end return n
--> true 11

for i = 1, 3 do local j = i i = 10 if j == 2 then return i, j end end
--> true 10 2

local s = '' for k, v in pairs({10, 20, 30}) do s = s .. k .. '=' .. v .. ';' end return s
--> true "1=10;2=20;3=30;"

local s = '' for k, v in ipairs({1, 2, nil, 4}) do s = s .. k .. '=' .. v .. ';' end return s
--> true "1=1;2=2;"

local i = 0 while true do i = i + 1 if i == 5 then break end end return i
--> true 5

local i = 0 repeat local done = i == 3 i = i + 1 until done return i
--> true 4

local n = 0 for i = 1, 3 do for j = 1, 3 do if j == 2 then break end n = n + 1 end end return n
--> true 3

local fs = {} for i = 1, 3 do fs[i] = function() i = i + 1 return i end end return fs[1](), fs[1](), fs[2](), fs[3]()
--> true 2 3 3 4

local fs = {} local i = 1 while i <= 3 do local j = i fs[i] = function() return j end i = i + 1 end return fs[1](), fs[2](), fs[3]()
--> true 1 2 3

local fs = {} local i = 0 repeat i = i + 1 local j = i fs[i] = function() return j end until j == 3 return fs[1](), fs[3]()
--> true 1 3

local function counter() local n = 0 return function() n = n + 1 return n end, function() return n end end local a, b = counter() a() a() return b()
--> true 2

local function fact(n) if n <= 1 then return 1 end return n * fact(n - 1) end return fact(10), fact(20), fact(25)
--> true 3628800 2.4329020081766e+18 1.5511210043331e+25

local function loop(n) if n == 0 then return 'end' end return loop(n - 1) end return loop(100000)
--> true "end"

local t = {x = 1, ['y z'] = 2, [3] = 'c', 'a', 'b'; 'd'} return t, #t
--> true {[1]="a" [2]="b" [3]="d" ["x"]=1 ["y z"]=2} 3

local t = {f = function(self, x) return self.n + x end, n = 5} return t:f(3), t.f(t, 4), t['f'](t, 5)
--> true 8 9 10

local t = {} t.a = {} t.a.b = {} function t.a.b.f(x) return x end function t.a.b:g() return self == t.a.b end return t.a.b.f(1), t.a.b:g()
--> true 1 true

local t = {1, 2, 3, nil, 5} return #t
--> true 5

return #{1, nil, 3}, #{1, 2, nil, 4}, #{nil, nil, 3}, #{n = 1, nil, 2}
--> true 3 4 3 2

local t = {} for i = 1, 100 do t[i] = i end for i = 100, 51, -1 do t[i] = nil end return #t, t[50], t[51]
--> true 50 50 nil

local t = {} for i = 10, 1, -1 do t[i] = i end return #t, t
--> true 10 {[1]=1 [2]=2 [3]=3 [4]=4 [5]=5 [6]=6 [7]=7 [8]=8 [9]=9 [10]=10}

local t = {1, 2, 3} for k in pairs(t) do t[k] = nil end return next(t), #t
--> true nil 0

local t = {} for i = 1, 20 do t['k' .. i] = i end for k, v in pairs(t) do if v % 2 == 0 then t[k] = nil end end local n = 0 for _ in pairs(t) do n = n + 1 end return n
--> true 10

return 'a\65\066\n\t\\\'\"\z', "x\
y", [[
first
second]], [==[a]]b]=]c]==]
--> true "aAB\010\009\092'\034z" "x\010y" "first\010second" "a]]b]=]c"

return 0x10, 1e2, .5, 3., 1e-2, 0xff, 1E+2
--> true 16 100 0.5 3 0.01 255 100

return 1e15, 1e14, 123456789012345, 1e100, 2 ^ 53, 2 ^ 63, -1e15, 0.1, 1 / 3, 100 / 3, 1e-5, 123456.789e3
--> true 1e+15 1e+14 1.2345678901234e+14 1e+100 9.007199254741e+15 9.2233720368548e+18 -1e+15 0.1 0.33333333333333 33.333333333333 1e-05 123456789

return 1 / 0, -1 / 0, 0 / 0, math.huge - math.huge, -0, 0 * -1
--> true inf -inf -nan -nan 0 0

local t = setmetatable({}, {__index = function(t, k) return k .. '!' end}) return t.foo, t[1], rawget(t, 'foo')
--> true "foo!" "1!" nil

local t = setmetatable({}, {__index = {a = 1}}) return t.a, t.b
--> true 1 nil

local log = {} local t = setmetatable({}, {__newindex = function(t, k, v) rawset(t, k, v * 2) end}) t.a = 5 t.a = 6 return t.a
--> true 6

local p = {} local t = setmetatable({}, {__newindex = p}) t.a = 5 return rawget(t, 'a'), p.a
--> true nil 5

local mt = {} mt.__add = function(a, b) return 'add' end mt.__sub = function() return 'sub' end mt.__mul = function() return 'mul' end mt.__div = function() return 'div' end mt.__mod = function() return 'mod' end mt.__pow = function() return 'pow' end mt.__unm = function() return 'unm' end mt.__concat = function(a, b) return 'cat' end local t = setmetatable({}, mt) return t + 1, 1 + t, t - 1, t * 1, t / 1, t % 1, t ^ 1, -t, t .. 'x', 'x' .. t, 1 .. t
--> true "add" "add" "sub" "mul" "div" "mod" "pow" "unm" "cat" "cat" "cat"

local mt = {__eq = function(a, b) return a.v == b.v end, __lt = function(a, b) return a.v < b.v end} local a, b = setmetatable({v = 1}, mt), setmetatable({v = 1}, mt) return a == b, a ~= b, a < b, a <= b, a > b, a >= b, rawequal(a, b)
--> true true false false true false true false

local mt = {__le = function(a, b) return 'yes' end} local a, b = setmetatable({}, mt), setmetatable({}, mt) return a <= b, a >= b
--> true true true

local t = setmetatable({}, {__call = function(self, a, b) return type(self), a, b end}) return t(1, 2)
--> true "table" 1 2

local t = setmetatable({}, {__call = function(self, a, b) return a, b end}) return pcall(t, 1, 2)
--> true true 1 2

local t = setmetatable({}, {__tostring = function() return 'me' end}) return tostring(t)
--> true "me"

local t = setmetatable({1, 2}, {__len = function() return 42 end}) return #t
--> true 2

local a = setmetatable({}, {__concat = function(a, b) return (type(a) == 'table' and 'T' or a) .. '|' .. (type(b) == 'table' and 'T' or b) end}) return 'x' .. 'y' .. a .. 'z' .. 'w'
--> true "xyT|zw"

local t = {} t[1.0] = 'a' t['1'] = 'b' t[2 ^ 53] = 'c' return t[1], t['1'], t[2 ^ 53], #t
--> true "a" "b" "c" 1

local a <const> = 1
--> no script: user_script:1: unexpected symbol near '<'

do local x = 1 do local x = 2 end return x end
--> true 1

local x = 5 local function f() return x end x = 6 return f()
--> true 6

return (function(...) return select('#', ...) end)(unpack({1, 2, nil, 4}, 1, 4))
--> true 4

local t = {} t[#t + 1] = 'a' t[#t + 1] = 'b' return t
--> true {[1]="a" [2]="b"}

if false then return 1 elseif nil then return 2 else return 3 end
--> true 3

local x = 3 if x == 1 then return 'a' elseif x == 2 then return 'b' elseif x == 3 then return 'c' end return 'd'
--> true "c"

local a, b, c, d = 1, nil, false, 'x' return a and b, a and d, b or c, c or b, (a and b) or d, a and (b or d), not (a and b)
--> true nil "x" false nil "x" "x" true

local a, b = 1, 2 return a < b and 'less' or 'more', a > b and 'more' or 'less', (a < b) == true, not (a < b), a < b, a ~= b and a == 1
--> true "less" "less" true false true true

local a = 5 local t = {a > 3, a < 3, a == 5 and a > 1, a == 5 or a > 100} return t
--> true {[1]=true [2]=false [3]=true [4]=true}

local n = 0 local i = 0 while i < 10 and not (i == 7) do i = i + 1 if i % 2 == 0 or i == 5 then n = n + i end end return n, i
--> true 17 7

local function f(n) if n > 0 then return f(n - 1) end return n, 'x' end return f(3)
--> true 0 "x"

local t = {} for i = 1, 120 do t[#t + 1] = i end local u = {unpack(t)} return #u, u[120]
--> true 120 120

return {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52, 53, x = 1}
--> true {[1]=1 [2]=2 [3]=3 [4]=4 [5]=5 [6]=6 [7]=7 [8]=8 [9]=9 [10]=10 [11]=11 [12]=12 [13]=13 [14]=14 [15]=15 [16]=16 [17]=17 [18]=18 [19]=19 [20]=20 [21]=21 [22]=22 [23]=23 [24]=24 [25]=25 [26]=26 [27]=27 [28]=28 [29]=29 [30]=30 [31]=31 [32]=32 [33]=33 [34]=34 [35]=35 [36]=36 [37]=37 [38]=38 [39]=39 [40]=40 [41]=41 [42]=42 [43]=43 [44]=44 [45]=45 [46]=46 [47]=47 [48]=48 [49]=49 [50]=50 [51]=51 [52]=52 [53]=53 ["x"]=1}

-- a comment
--[[ a long
comment ]] return --[==[ x ]==] 1
--> true 1

local t, i = {}, 1 t[i], i = 'a', 2 local u = t t.x, t = 'b', {} return u, t, i
--> true {[1]="a" ["x"]="b"} {} 2

local function f(...) local a = (...) return a, (...) end return f(1, 2), '\a\b\v', loadstring('return 1 +\r\n\n\r nil + 1', 'x')
--> true 1 "\007\008\011" function
