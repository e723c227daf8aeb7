local co = coroutine.create(function(a, b) local c = coroutine.yield(a + b) local d, e = coroutine.yield(c * 2) return d + e end) return coroutine.resume(co, 1, 2), select(2, coroutine.resume(co, 10)), select(2, coroutine.resume(co, 3, 4)), coroutine.status(co), coroutine.resume(co)
--> true true 20 7 "dead" false "cannot resume dead coroutine"

local f = coroutine.wrap(function() for i = 1, 3 do coroutine.yield(i) end end) return f(), f(), f(), f()
--> true 1 2 3

local f = coroutine.wrap(function() for i = 1, 3 do coroutine.yield(i) end end) local t = {} for v in f do t[#t + 1] = v end return t
--> true {[1]=1 [2]=2 [3]=3}

return coroutine.resume(coroutine.create(function() error('x') end))
--> true false "user_script:1: x"

return coroutine.resume(coroutine.create(function() error({1}) end))
--> true false {[1]=1}

return pcall(coroutine.wrap(function() error('x') end))
--> true false "user_script:1: x"

return pcall(function() return coroutine.wrap(function() error('x') end)() end)
--> true false "user_script:1: user_script:1: x"

return coroutine.running(), coroutine.status(coroutine.create(function() end))
--> true nil "suspended"

local co co = coroutine.create(function() return coroutine.status(co), coroutine.running() == co, coroutine.resume(co) end) return coroutine.resume(co)
--> true true "running" true false "cannot resume running coroutine"

local a, b a = coroutine.create(function() return coroutine.resume(b) end) b = coroutine.create(function() return coroutine.status(a) end) return coroutine.resume(a)
--> true true true "normal"

return pcall(coroutine.yield, 1)
--> true false "attempt to yield across metamethod/C-call boundary"

coroutine.yield(1)
--> false "attempt to yield across metamethod/C-call boundary"

return coroutine.resume(coroutine.create(function() return pcall(coroutine.yield, 1) end))
--> true true false "attempt to yield across metamethod/C-call boundary"

local t = setmetatable({}, {__index = function() return coroutine.yield(1) end}) return coroutine.resume(coroutine.create(function() return t.x end))
--> true false "attempt to yield across metamethod/C-call boundary"

return coroutine.resume(coroutine.create(function() table.sort({3, 2, 1}, coroutine.yield) end))
--> true false "attempt to yield across metamethod/C-call boundary"

return pcall(coroutine.create, type)
--> true false "bad argument #1 to '?' (Lua function expected)"

return pcall(coroutine.resume, 5)
--> true false "bad argument #1 to '?' (coroutine expected)"

return pcall(coroutine.status, nil)
--> true false "bad argument #1 to '?' (coroutine expected)"

local function gen(n) return coroutine.wrap(function() for i = 1, n do coroutine.yield(i, i * i) end end) end local s = 0 for i, q in gen(10) do s = s + i * q end return s
--> true 3025

local co = coroutine.wrap(function(...) local n = select('#', ...) while true do n = n + select('#', coroutine.yield(n)) end end) return co(1, 2), co(), co(nil, nil), co(1)
--> true 2 2 4 5

local function tree(d) if d > 0 then tree(d - 1) coroutine.yield(d) tree(d - 1) end end local t = {} for v in coroutine.wrap(function() tree(4) end) do t[#t + 1] = v end return table.concat(t)
--> true "121312141213121"

local x = 1 local co = coroutine.wrap(function() x = x + 1 coroutine.yield() x = x * 10 end) co() local y = x co() return y, x
--> true 2 20

local co = coroutine.create(function() return coroutine.yield(1, 2, 3) end) coroutine.resume(co) return coroutine.resume(co, 'a', 'b')
--> true true "a" "b"

local co = coroutine.create(function() local t = {coroutine.yield()} return #t, (coroutine.yield('p')) end) coroutine.resume(co) local _, p = coroutine.resume(co, 1, 2, 3) return p, coroutine.resume(co, 'q', 'r')
--> true "p" true 3 "q"

local f = coroutine.wrap(function() return 1 end) f() f()
--> false "user_script:1: cannot resume dead coroutine"
