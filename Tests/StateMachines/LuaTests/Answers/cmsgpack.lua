return cmsgpack.pack(1), cmsgpack.pack('a', true, false, nil, 1.5), cmsgpack.pack({}), cmsgpack.pack({1, 2}), cmsgpack.pack({a = 1})
--> true "\001" "\161a\195\194\192\202?\192\000\000" "\144" "\146\001\002" "\129\161a\001"

local t = {} for _, n in ipairs({0, 127, 128, 255, 256, 65535, 65536, 4294967295, 4294967296, 2^53, 2^62, 2^63, 2^64}) do t[#t + 1] = cmsgpack.pack(n) .. cmsgpack.pack(-n) end return unpack(t)
--> true "\000\000" "\127\208\129" "\204\128\208\128" "\204\255\209\255\001" "\205\001\000\209\255\000" "\205\255\255\210\255\255\000\001" "\206\000\001\000\000\210\255\255\000\000" "\206\255\255\255\255\211\255\255\255\255\000\000\000\001" "\207\000\000\000\001\000\000\000\000\211\255\255\255\255\000\000\000\000" "\207\000 \000\000\000\000\000\000\211\255\224\000\000\000\000\000\000" "\207@\000\000\000\000\000\000\000\211\192\000\000\000\000\000\000\000" "\202_\000\000\000\211\128\000\000\000\000\000\000\000" "\202_\128\000\000\202\223\128\000\000"

return cmsgpack.pack(-32), cmsgpack.pack(-33), cmsgpack.pack(-129), cmsgpack.pack(-32769), cmsgpack.pack(-2147483649), cmsgpack.pack(0.1), cmsgpack.pack(1/0), cmsgpack.pack(-1/0), cmsgpack.pack(0/0), cmsgpack.pack(-0)
--> true "\224" "\208\223" "\209\255\127" "\210\255\255\127\255" "\211\255\255\255\255\127\255\255\255" "\203?\185\153\153\153\153\153\154" "\202\127\128\000\000" "\202\255\128\000\000" "\203\255\248\000\000\000\000\000\000" "\000"

local t = {} for _, n in ipairs({0, 31, 32, 255, 256, 65535, 65536}) do local s = cmsgpack.pack(('x'):rep(n)) t[#t + 1] = #s t[#t + 1] = s:sub(1, 6) end return t
--> true {[1]=1 [2]="\160" [3]=32 [4]="\191xxxxx" [5]=34 [6]="\217 xxxx" [7]=257 [8]="\217\255xxxx" [9]=259 [10]="\218\001\000xxx" [11]=65538 [12]="\218\255\255xxx" [13]=65541 [14]="\219\000\001\000\000x"}

local t, a = {}, {} for i = 1, 65536 do a[i] = i if i == 15 or i == 16 or i >= 65535 then local s = cmsgpack.pack(a) t[#t + 1] = #s t[#t + 1] = s:sub(1, 6) end end return t
--> true {[1]=16 [2]="\159\001\002\003\004\005" [3]=19 [4]="\220\000\016\001\002\003" [5]=196226 [6]="\220\255\255\001\002\003" [7]=196233 [8]="\221\000\001\000\000\001"}

local t, a = {}, {} for i = 1, 65536 do a['k' .. i] = 1 if i == 15 or i == 16 or i >= 65535 then local s = cmsgpack.pack(a) t[#t + 1] = #s t[#t + 1] = s:sub(1, i < 16 and 1 or i < 65536 and 3 or 5) end end return t
--> true {[1]=67 [2]="\143" [3]=74 [4]="\222\000\016" [5]=513177 [6]="\222\255\255" [7]=513187 [8]="\223\000\001\000\000"}

return cmsgpack.pack({nil, 2}), cmsgpack.pack({[2] = 1}), cmsgpack.pack({1, k = 2}), cmsgpack.pack({[1.5] = 1}), cmsgpack.pack({[{}] = {}}), cmsgpack.pack(cjson.null, print, {function() end})
--> false "user_script:1: Script attempted to access nonexistent global variable 'print'"

local t = {} t[1] = t return cmsgpack.pack(t)
--> true "\145\145\145\145\145\145\145\145\145\145\145\145\145\145\145\145\192"

local t = {} t.t = t return cmsgpack.pack(t)
--> true "\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\129\161t\192"

return cmsgpack.pack()
--> false "user_script:1: bad argument #0 to 'pack' (MessagePack pack needs input.)"

return cmsgpack.pack(unpack({}, 1, 4001))
--> false "user_script:1: bad argument #0 to 'pack' (Too many arguments for MessagePack pack.)"

return #cmsgpack.pack(unpack({}, 1, 4000))
--> true 4000

return cmsgpack.unpack(cmsgpack.pack(1, -1, 'a', nil, true, false, 0.1, 1.5, {1, {2}}, {a = {b = 'c'}}, {}))
--> true 1 -1 "a" nil true false 0.1 1.5 {[1]=1 [2]={[1]=2}} {["a"]={["b"]="c"}} {}

return cmsgpack.unpack('\204\200\205\1\2\206\255\255\255\255\207\0\0\0\1\0\0\0\0\207\255\255\255\255\255\255\255\255')
--> true 200 258 4294967295 4294967296 -1

return cmsgpack.unpack('\208\200\209\255\2\210\255\255\255\254\211\255\255\255\255\255\255\255\1\224\255\127')
--> true -56 -254 -2 -255 -32 -1 127

return cmsgpack.unpack('\217\2ab\218\0\2cd\219\0\0\0\2ef\220\0\1\1\221\0\0\0\1\2\222\0\1\1\2\223\0\0\0\1\3\4')
--> true "ab" "cd" "ef" {[1]=1} {[1]=2} {[1]=2} {[3]=4}

return cmsgpack.unpack('\131\1\2\3\192\4\5'), cmsgpack.unpack('\147\192\1\192')
--> true {[1]=2 [4]=5} {[2]=1}

return cmsgpack.unpack('\129\192\1')
--> false "table index is nil"

return cmsgpack.unpack('\129\203\127\248\0\0\0\0\0\0\1')
--> false "table index is NaN"

return cmsgpack.unpack('\193')
--> false "user_script:1: Bad data format in input."

return cmsgpack.unpack('\199\1\2')
--> false "user_script:1: Bad data format in input."

return cmsgpack.unpack('\146\1')
--> false "user_script:1: Missing bytes in input."

return cmsgpack.unpack('\165abc')
--> false "user_script:1: Missing bytes in input."

return cmsgpack.unpack('\221\255\255\255\255')
--> false "user_script:1: Missing bytes in input."

return cmsgpack.unpack()
--> false "user_script:1: bad argument #1 to 'unpack' (string expected, got no value)"

return cmsgpack.unpack({})
--> false "user_script:1: bad argument #1 to 'unpack' (string expected, got table)"

return cmsgpack.unpack(''), cmsgpack.unpack(12)
--> true nil 49 50

return cmsgpack.unpack_one('\1\2\3')
--> true 1 1

return cmsgpack.unpack_one('\1\2\3', 1)
--> true 2 2

return cmsgpack.unpack_one('\1\2\3', 2)
--> true -1 3

return cmsgpack.unpack_one('\1\2\3', 3)
--> true -1

return cmsgpack.unpack_one('\1\2\3', 4)
--> false "user_script:1: Start offset 4 greater than input length 3."

return cmsgpack.unpack_one('\1\2\3', -1)
--> false "user_script:1: Invalid request to unpack with offset of -1 and limit of 3."

return cmsgpack.unpack_one('')
--> true -1

return cmsgpack.unpack_limit('\1\2\3', 2)
--> true 2 1 2

return cmsgpack.unpack_limit('\1\2\3', 2, 1)
--> true -1 2 3

return cmsgpack.unpack_limit('\1\2\3', 0)
--> true 1 2 3

return cmsgpack.unpack_limit('\1\2\3', 0, 1)
--> true 1

return cmsgpack.unpack_limit('\1\2\3', -1)
--> false "user_script:1: Invalid request to unpack with offset of 0 and limit of 3."

return cmsgpack.unpack_limit('\1\2\3')
--> false "user_script:1: bad argument #2 to 'unpack_limit' (number expected, got no value)"

return select('#', cmsgpack.unpack(('\1'):rep(7000)))
--> true 7000

return cmsgpack.unpack(('\1'):rep(8000))
--> false "user_script:1: stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)"

return cmsgpack.unpack(('\145'):rep(10000))
--> false "user_script:1: stack overflow (in function mp_decode_to_lua_array)"

return cmsgpack.unpack(('\129\1'):rep(10000))
--> false "user_script:1: stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)"

return cmsgpack.unpack(('\129'):rep(10000))
--> false "user_script:1: stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)"

local s = ('\145'):rep(3000) .. '\1' local t, n = cmsgpack.unpack(s), 0 while type(t) == 'table' do t = t[1] n = n + 1 end return n, t
--> true 3000 1

return cmsgpack._NAME, cmsgpack._VERSION, cmsgpack._COPYRIGHT, cmsgpack._DESCRIPTION
--> true "cmsgpack" "lua-cmsgpack 0.4.0" "Copyright (C) 2012, Salvatore Sanfilippo" "MessagePack C implementation for Lua"
