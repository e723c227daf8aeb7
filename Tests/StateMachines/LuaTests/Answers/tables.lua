return table.concat({1, 2, 3}), table.concat({1, 2, 3}, ', '), table.concat({}, 'x'), table.concat({1, 2, 3}, '-', 2), table.concat({1, 2, 3}, '-', 2, 2), table.concat({'a', 1.5})
--> true "123" "1, 2, 3" "" "2-3" "2" "a1.5"

local t = {1, 2, 3} table.insert(t, 4) table.insert(t, 1, 0) table.insert(t, 3, 'x') return t
--> true {[1]=0 [2]=1 [3]="x" [4]=2 [5]=3 [6]=4}

local t = {} table.insert(t, 5, 'x') return t
--> true {[5]="x"}

local t = {1, 2, 3, 4} return table.remove(t), table.remove(t, 1), t, table.remove({}), table.remove({1}, 5)
--> true 4 1 {[1]=2 [2]=3} nil

local t = {3, 1, 2} table.sort(t) return t
--> true {[1]=1 [2]=2 [3]=3}

local t = {'b', 'a', 'C', 'B'} table.sort(t) return t
--> true {[1]="B" [2]="C" [3]="a" [4]="b"}

local t = {3, 1, 2, 5, 4} table.sort(t, function(a, b) return a > b end) return t
--> true {[1]=5 [2]=4 [3]=3 [4]=2 [5]=1}

local t = {} for i = 1, 50 do t[i] = (i * 37) % 11 * 100 + i end table.sort(t, function(a, b) return math.floor(a / 100) < math.floor(b / 100) end) return table.concat(t, ' ')
--> true "11 44 33 22 125 136 103 147 114 228 217 239 250 206 309 342 320 331 434 445 423 412 401 537 504 526 515 548 607 640 629 618 743 721 710 732 813 846 802 835 824 916 938 949 927 905 1008 1041 1019 1030"

local t = {} for i = 1, 100 do t[i] = math.random(1000) end table.sort(t) local ok = true for i = 2, 100 do ok = ok and t[i - 1] <= t[i] end return ok, t[1], t[100]
--> true true 3 983

return pcall(table.sort, {3, 1, 'x'})
--> true false "attempt to compare string with number"

return pcall(table.sort, {3, 1, 2, 5, 6, 7, 8, 9}, function() return true end)
--> true false "invalid order function for sorting"

return pcall(table.sort, {1, 2}, 5)
--> true false "bad argument #2 to '?' (function expected, got number)"

return table.maxn({1, 2, [10] = 1, [5.5] = 2}), table.maxn({}), table.getn({1, 2, 3})
--> true 10 0 3

return pcall(table.setn, {}, 1)
--> true false "'setn' is obsolete"

local s = '' table.foreachi({1, 2, 3}, function(i, v) s = s .. i .. v end) return s, table.foreach({a = 1}, function(k, v) return k .. v end)
--> true "112233" "a1"

local t = {1, 2, 3, 4, 5} while #t > 0 do table.remove(t, 1) end return t, #t
--> true {} 0

local t = {} for i = 1, 10 do t[i] = i end for i = 1, 9 do t[i] = nil end return #t == 10 or #t == 0, t[10]
--> true true 10

local t = {} t.x = 1 t.y = 2 t.x = nil t.z = 3 local n = 0 for k, v in pairs(t) do n = n + v end return n
--> true 5

local t = {} t[1] = 1 t[2] = 2 t[4] = 4 t[3] = 3 return #t
--> true 4

local t = {} t[3] = 3 t[2] = 2 t[1] = 1 return #t, table.concat(t, ',')
--> true 3 "1,2,3"

local t = {10, 20, 30, nil} return #t, select('#', unpack(t))
--> true 3 3

local a = {} for i = 1, 5000 do a[i] = i end local s = 0 for _, v in ipairs(a) do s = s + v end return s, #a
--> true 12502500 5000

local t = {} for i = 1, 1000 do t['k' .. i] = i end for i = 1, 1000, 2 do t['k' .. i] = nil end local n, s = 0, 0 for k, v in pairs(t) do n = n + 1 s = s + v end return n, s, t.k2, t.k3
--> true 500 250500 2 nil

local n = 0 table.foreach({1, 2, a = 4}, function(_, v) n = n + v end) return n, table.foreachi({5, 6, 7}, function(i, v) if v > 5 then return i end end)
--> true 7 2
