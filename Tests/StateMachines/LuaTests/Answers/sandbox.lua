return foo
--> false "user_script:1: Script attempted to access nonexistent global variable 'foo'"

foo = 1
--> false "user_script:1: Attempt to modify a readonly table"

function foo() end
--> false "user_script:1: Attempt to modify a readonly table"

return _G.foo
--> false "user_script:1: Script attempted to access nonexistent global variable 'foo'"

_G.foo = 1
--> false "user_script:1: Attempt to modify a readonly table"

return rawget(_G, 'foo')
--> true nil

return rawset(_G, 'foo', 1)
--> false "Attempt to modify a readonly table"

return rawset(string, 'foo', 1)
--> false "Attempt to modify a readonly table"

return setmetatable(_G, {})
--> false "Attempt to modify a readonly table"

string.foo = 1
--> false "user_script:1: Attempt to modify a readonly table"

string.format = nil
--> false "user_script:1: Attempt to modify a readonly table"

table.insert(math, 1)
--> false "Attempt to modify a readonly table"

return setmetatable(string, {})
--> false "Attempt to modify a readonly table"

KEYS.x = 1 return KEYS.x, #KEYS
--> true 1 0

KEYS = {}
--> false "user_script:1: Attempt to modify a readonly table"

string = 1
--> false "user_script:1: Attempt to modify a readonly table"

local string = 1 return string
--> true 1

return print
--> false "user_script:1: Script attempted to access nonexistent global variable 'print'"

return os
--> false "user_script:1: Script attempted to access nonexistent global variable 'os'"

return io
--> false "user_script:1: Script attempted to access nonexistent global variable 'io'"

return getfenv
--> false "user_script:1: Script attempted to access nonexistent global variable 'getfenv'"

return setfenv
--> false "user_script:1: Script attempted to access nonexistent global variable 'setfenv'"

return dofile
--> false "user_script:1: Script attempted to access nonexistent global variable 'dofile'"

return require
--> false "user_script:1: Script attempted to access nonexistent global variable 'require'"

return newproxy
--> false "user_script:1: Script attempted to access nonexistent global variable 'newproxy'"

return debug
--> false "user_script:1: Script attempted to access nonexistent global variable 'debug'"

return module
--> false "user_script:1: Script attempted to access nonexistent global variable 'module'"

return package
--> false "user_script:1: Script attempted to access nonexistent global variable 'package'"

return _G[1]
--> false "user_script:1: Script attempted to access nonexistent global variable '1'"

return _G[{}]
--> false "user_script:1: Second argument to luaProtectedTableError must be a string or number"

local function f() undefined = 1 end return pcall(f)
--> true false "user_script:1: Attempt to modify a readonly table"

local t = {} for k, v in pairs(_G) do if type(v) == 'function' and k ~= '__redis__err__handler' then t[#t + 1] = k end end table.sort(t) return table.concat(t, ' ')
--> true "assert collectgarbage error gcinfo getmetatable ipairs load loadstring next pairs pcall rawequal rawget rawset select setmetatable tonumber tostring type unpack xpcall"

local r = {} for _, l in ipairs({'string', 'table', 'math', 'coroutine'}) do local t = {} for k in pairs(_G[l]) do t[#t + 1] = k end table.sort(t) r[l] = table.concat(t, ' ') end return r
--> true {["coroutine"]="create resume running status wrap yield" ["math"]="abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 max min mod modf pi pow rad random randomseed sin sinh sqrt tan tanh" ["string"]="byte char dump find format gfind gmatch gsub len lower match rep reverse sub upper" ["table"]="concat foreach foreachi getn insert maxn remove setn sort"}
