error('message')
--> false "user_script:1: message"

error('message', 0)
--> false "message"

error('message', 2)
--> false "message"

error({code = 1})
--> false {["code"]=1} nil

error()
--> false nil

error(nil)
--> false nil

error(42)
--> false "user_script:1: 42"

local function f() error('deep', 2) end f()
--> false "user_script:1: deep"

local function f() error('x', 3) end local function g() f() end g()
--> false "user_script:1: x"

return pcall(error, 'x', 2)
--> true false "user_script:1: x"

local t t.x = 1
--> false "user_script:1: attempt to index local 't' (a nil value)"

local t return t.x.y
--> false "user_script:1: attempt to index local 't' (a nil value)"

local t = {} return t.x.y
--> false "user_script:1: attempt to index field 'x' (a nil value)"

local t = {} t.x.y = 1
--> false "user_script:1: attempt to index field 'x' (a nil value)"

return x.y
--> false "user_script:1: Script attempted to access nonexistent global variable 'x'"

local t = {} t.x()
--> false "user_script:1: attempt to call field 'x' (a nil value)"

local t = {} t:x()
--> false "user_script:1: attempt to call method 'x' (a nil value)"

local s = 'abc' s:nothing()
--> false "user_script:1: attempt to call method 'nothing' (a nil value)"

local a a()
--> false "user_script:1: attempt to call local 'a' (a nil value)"

local t = {a = {}} t.a.b.c = 1
--> false "user_script:1: attempt to index field 'b' (a nil value)"

local a = 'x' return a + 1
--> false "user_script:1: attempt to perform arithmetic on local 'a' (a string value)"

local a = {} return a + 1
--> false "user_script:1: attempt to perform arithmetic on local 'a' (a table value)"

local t = {} return t.x + 1
--> false "user_script:1: attempt to perform arithmetic on field 'x' (a nil value)"

local t = {} return 1 + t.x
--> false "user_script:1: attempt to perform arithmetic on field 'x' (a nil value)"

local a = {} return -a
--> false "user_script:1: attempt to perform arithmetic on local 'a' (a table value)"

local a = {} return a .. 'x'
--> false "user_script:1: attempt to concatenate local 'a' (a table value)"

return 'x' .. {}
--> false "user_script:1: attempt to concatenate a table value"

return 'x' .. nil
--> false "user_script:1: attempt to concatenate a nil value"

local x return 'a' .. x .. 'b'
--> false "user_script:1: attempt to concatenate local 'x' (a nil value)"

return #5
--> false "user_script:1: attempt to get length of a number value"

local n = 5 return #n
--> false "user_script:1: attempt to get length of local 'n' (a number value)"

return 1 < 'x'
--> false "user_script:1: attempt to compare number with string"

return {} < {}
--> false "user_script:1: attempt to compare two table values"

return {} < 1
--> false "user_script:1: attempt to compare table with number"

return nil <= nil
--> false "user_script:1: attempt to compare two nil values"

return function() end < function() end
--> false "user_script:1: attempt to compare two function values"

for i = 'a', 2 do end
--> false "user_script:1: 'for' initial value must be a number"

for i = 1, {} do end
--> false "user_script:1: 'for' limit must be a number"

for i = 1, 2, nil do end
--> false "user_script:1: 'for' step must be a number"

for x in 5 do end
--> false "user_script:1: attempt to call a number value"

for x in nil do end
--> false "user_script:1: attempt to call a nil value"

local t = {} t[nil] = 1
--> false "user_script:1: table index is nil"

local t = {} t[0 / 0] = 1
--> false "user_script:1: table index is NaN"

local t = {} return t[nil]
--> true nil

local a = {} a.b.c.d = 1
--> false "user_script:1: attempt to index field 'b' (a nil value)"

local function f() local up = nil return function() return up.x end end return f()()
--> false "user_script:1: attempt to index upvalue 'up' (a nil value)"

(5)()
--> false "user_script:1: attempt to call a number value"

local t = setmetatable({}, {__index = function(t, k) error('no ' .. k) end}) return t.foo
--> false "user_script:1: no foo"

return math.floor({})
--> false "user_script:1: bad argument #1 to 'floor' (number expected, got table)"

return math.floor()
--> false "user_script:1: bad argument #1 to 'floor' (number expected, got no value)"

return math.floor('x')
--> false "user_script:1: bad argument #1 to 'floor' (number expected, got string)"

return ('x'):rep(1, 2, 3), ('x'):rep({})
--> false "user_script:1: bad argument #1 to 'rep' (number expected, got table)"

return ('x'):rep()
--> false "user_script:1: bad argument #1 to 'rep' (number expected, got no value)"

return string.rep
--> true function

return pcall(string.rep)
--> true false "bad argument #1 to '?' (string expected, got no value)"

return string.format('%d', 'x')
--> false "user_script:1: bad argument #2 to 'format' (number expected, got string)"

return string.format('%y', 1)
--> false "user_script:1: invalid option '%y' to 'format'"

return string.format('%', 1)
--> false "user_script:1: invalid option '%' to 'format'"

return string.format('%d')
--> false "user_script:1: bad argument #2 to 'format' (no value)"

return string.format('%0000000d', 1)
--> false "user_script:1: invalid format (repeated flags)"

return string.format('%123d', 1)
--> false "user_script:1: invalid format (width or precision too long)"

return string.format('%.123d', 1)
--> false "user_script:1: invalid format (width or precision too long)"

return setmetatable(1, {})
--> false "user_script:1: bad argument #1 to 'setmetatable' (table expected, got number)"

return setmetatable({}, 1)
--> false "user_script:1: bad argument #2 to 'setmetatable' (nil or table expected)"

return setmetatable({})
--> false "user_script:1: bad argument #2 to 'setmetatable' (nil or table expected)"

return table.concat({1, {}, 3})
--> false "user_script:1: invalid value (table) at index 2 in table for 'concat'"

return table.concat({1, 2}, ',', 1, 3)
--> false "user_script:1: invalid value (nil) at index 3 in table for 'concat'"

return table.insert({}, 1, 2, 3)
--> false "user_script:1: wrong number of arguments to 'insert'"

return table.insert({})
--> false "user_script:1: wrong number of arguments to 'insert'"

return table.insert(nil, 1)
--> false "user_script:1: bad argument #1 to 'insert' (table expected, got nil)"

return tostring()
--> false "user_script:1: bad argument #1 to 'tostring' (value expected)"

return type()
--> false "user_script:1: bad argument #1 to 'type' (value expected)"

return tonumber()
--> false "user_script:1: bad argument #1 to 'tonumber' (value expected)"

return tonumber('1', 99)
--> false "user_script:1: bad argument #2 to 'tonumber' (base out of range)"

return ipairs()
--> false "user_script:1: bad argument #1 to 'ipairs' (table expected, got no value)"

return ipairs(nil)
--> false "user_script:1: bad argument #1 to 'ipairs' (table expected, got nil)"

return pairs(nil)
--> false "user_script:1: bad argument #1 to 'pairs' (table expected, got nil)"

return next({}, 'x')
--> false "invalid key to 'next'"

return unpack()
--> false "user_script:1: bad argument #1 to 'unpack' (table expected, got no value)"

return unpack({}, 1, 1e7)
--> false "user_script:1: too many results to unpack"

return select(0)
--> false "user_script:1: bad argument #1 to 'select' (index out of range)"

return select('x')
--> false "user_script:1: bad argument #1 to 'select' (number expected, got string)"

return xpcall(function() error('a') end, function(m) return m .. '!', 2 end)
--> true false "user_script:1: a!"

return xpcall(function() error('a') end, function(m) error('b') end)
--> true false "error in error handling"

return xpcall(function() return 1, 2 end, function() end)
--> true true 1 2

return xpcall(function() local x = nil; x() end, function(m) return 'handled ' .. m end)
--> true false "handled user_script:1: attempt to call local 'x' (a nil value)"

return pcall(function() return pcall(function() error('in') end) end)
--> true true false "user_script:1: in"

return pcall(pcall)
--> true true false "attempt to call a boolean value"

return pcall(pcall, error)
--> true true false nil

return pcall(5)
--> true false "attempt to call a number value"

return pcall()
--> true false "attempt to call a boolean value"

return assert(false, 'msg')
--> false "user_script:1: msg"

return assert(nil)
--> false "user_script:1: assertion failed!"

return assert(1, 2, 3)
--> true 1 2 3

return assert(false, {})
--> false "user_script:1: bad argument #2 to 'assert' (string expected, got table)"

return assert()
--> false "user_script:1: bad argument #1 to 'assert' (value expected)"

return loadstring('return 1 +')
--> true nil "[string \034return 1 +\034]:1: unexpected symbol near '<eof>'"

return loadstring('x = = 1')
--> true nil "[string \034x = = 1\034]:1: unexpected symbol near '='"

return loadstring('for')
--> true nil "[string \034for\034]:1: '<name>' expected near '<eof>'"

return loadstring('local 1')
--> true nil "[string \034local 1\034]:1: '<name>' expected near '1'"

return loadstring('return "abc')
--> true nil "[string \034return \034abc\034]:1: unfinished string near '<eof>'"

return loadstring('return "abc\ndef"')
--> true nil "[string \034return \034abc...\034]:1: unfinished string near '\034abc'"

return loadstring('return [[abc')
--> true nil "[string \034return [[abc\034]:1: unfinished long string near '<eof>'"

return loadstring('--[[ abc')
--> true nil "[string \034--[[ abc\034]:1: unfinished long comment near '<eof>'"

return loadstring('return [=abc')
--> true nil "[string \034return [=abc\034]:1: invalid long string delimiter near '[='"

return loadstring('return [[a[[b]]')
--> true function

return loadstring('return 3x')
--> true nil "[string \034return 3x\034]:1: malformed number near '3x'"

return loadstring('return 1..2')
--> true nil "[string \034return 1..2\034]:1: malformed number near '1..2'"

return loadstring('return 0x')
--> true nil "[string \034return 0x\034]:1: malformed number near '0x'"

return loadstring('return "\\300"')
--> true nil "[string \034return \034\092300\034\034]:1: escape sequence too large near '\034'"

return loadstring('x =')
--> true nil "[string \034x =\034]:1: unexpected symbol near '<eof>'"

return loadstring('if x then')
--> true nil "[string \034if x then\034]:1: 'end' expected near '<eof>'"

return loadstring('if x then\n\nreturn 1\n')
--> true nil "[string \034if x then...\034]:4: 'end' expected (to close 'if' at line 1) near '<eof>'"

return loadstring('break')
--> true nil "[string \034break\034]:1: no loop to break near '<eof>'"

return loadstring('return ...')
--> true function

return loadstring('function f() return ... end')
--> true nil "[string \034function f() return ... end\034]:1: cannot use '...' outside a vararg function near '...'"

return loadstring('f() = 1')
--> true nil "[string \034f() = 1\034]:1: unexpected symbol near '='"

return loadstring('a.b:c = 1')
--> true nil "[string \034a.b:c = 1\034]:1: function arguments expected near '='"

return loadstring('a.b:c')
--> true nil "[string \034a.b:c\034]:1: function arguments expected near '<eof>'"

return loadstring('x')
--> true nil "[string \034x\034]:1: '=' expected near '<eof>'"

return loadstring('x.y')
--> true nil "[string \034x.y\034]:1: '=' expected near '<eof>'"

return loadstring('return return')
--> true nil "[string \034return return\034]:1: unexpected symbol near 'return'"

return loadstring('return 1 return 2')
--> true nil "[string \034return 1 return 2\034]:1: '<eof>' expected near 'return'"

return loadstring('end')
--> true nil "[string \034end\034]:1: '<eof>' expected near 'end'"

return loadstring('@')
--> true nil ":1: unexpected symbol near '@'"

return loadstring('a = ~1')
--> true nil "[string \034a = ~1\034]:1: unexpected symbol near '~'"

return loadstring('a = \1')
--> true nil "[string \034a = \001\034]:1: unexpected symbol near 'char(1)'"

return loadstring('f\n(1)')
--> true nil "[string \034f...\034]:2: ambiguous syntax (function call x new statement) near '('"

return loadstring('local function f(a,) end')
--> true nil "[string \034local function f(a,) end\034]:1: <name> or '...' expected near ')'"

return loadstring('local function f(..., a) end')
--> true nil "[string \034local function f(..., a) end\034]:1: ')' expected near ','"

return loadstring('return {1, 2')
--> true nil "[string \034return {1, 2\034]:1: '}' expected near '<eof>'"

return loadstring('return {1 2}')
--> true nil "[string \034return {1 2}\034]:1: '}' expected near '2'"

return loadstring('return (1')
--> true nil "[string \034return (1\034]:1: ')' expected near '<eof>'"

return loadstring('goto = 1')
--> true function

return loadstring('and = 1')
--> true nil "[string \034and = 1\034]:1: unexpected symbol near 'and'"

return loadstring('for i = 1 do end')
--> true nil "[string \034for i = 1 do end\034]:1: ',' expected near 'do'"

return loadstring('for i, j = 1, 2 do end')
--> true nil "[string \034for i, j = 1, 2 do end\034]:1: 'in' expected near '='"

return loadstring('for i do end')
--> true nil "[string \034for i do end\034]:1: '=' or 'in' expected near 'do'"

return loadstring('x = }', 'name')
--> true nil "[string \034name\034]:1: unexpected symbol near '}'"

return loadstring('x = }', '=name')
--> true nil "name:1: unexpected symbol near '}'"

return loadstring('x = }', '@name')
--> true nil "name:1: unexpected symbol near '}'"

return loadstring('x = }\n second line', 'first\nsecond')
--> true nil "[string \034first...\034]:1: unexpected symbol near '}'"

return loadstring(string.rep('x', 100) .. ' }')
--> true nil "[string \034xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx...\034]:1: '=' expected near '}'"

return loadstring(string.rep('(', 300) .. '1' .. string.rep(')', 300))
--> true nil "[string \034(((((((((((((((((((((((((((((((((((((((((((((((((((((((((((((((...\034]:1: chunk has too many syntax levels"

return loadstring('return ' .. string.rep('{', 300) .. string.rep('}', 300))
--> true nil "[string \034return {{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{{...\034]:1: chunk has too many syntax levels"

return loadstring(string.rep('do ', 300) .. string.rep('end ', 300))
--> true nil "[string \034do do do do do do do do do do do do do do do do do do do do do ...\034]:1: chunk has too many syntax levels"

return loadstring('return ' .. string.rep('a..', 300) .. 'a')
--> true nil "[string \034return a..a..a..a..a..a..a..a..a..a..a..a..a..a..a..a..a..a..a....\034]:1: chunk has too many syntax levels"

return loadstring('return ' .. string.rep('-', 1) .. '- 1')
--> true function

return loadstring('return ' .. string.rep('not ', 300) .. '1')
--> true nil "[string \034return not not not not not not not not not not not not not not ...\034]:1: chunk has too many syntax levels"

local t = {} for i = 1, 201 do t[i] = 'local a' .. i end return loadstring(table.concat(t, '\n'))
--> true nil "[string \034local a1...\034]:201: main function has more than 200 local variables"

local t = {} for i = 1, 300 do t[i] = 'a' .. i end return loadstring('local ' .. table.concat(t, ','))
--> true nil "[string \034local a1,a2,a3,a4,a5,a6,a7,a8,a9,a10,a11,a12,a13,a14,a15,a16,a1...\034]:1: main function has more than 200 local variables"

return select(2, loadstring('a = 1\r\n\n\rb = = 2', '=x')), select(2, loadstring('function f(a, 1) end', '=x'))
--> true "x:3: unexpected symbol near '='" "x:1: <name> or '...' expected near '1'"

local t = {} setmetatable(t, {__index = t}) return pcall(function() return t.x end)
--> true false "user_script:1: loop in gettable"

return pcall(function() return setmetatable({}, {__lt = rawequal}) < setmetatable({}, {__lt = rawget}) end)
--> true false "user_script:1: attempt to compare two table values"
