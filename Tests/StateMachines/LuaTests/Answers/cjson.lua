return cjson.encode(1), cjson.encode('x'), cjson.encode(true), cjson.encode(nil), cjson.encode(cjson.null), cjson.encode({}), cjson.encode({{}}), cjson.encode({1, 'a', false})
--> true "1" "\034x\034" "true" "null" "null" "{}" "[{}]" "[1,\034a\034,false]"

return cjson.encode({a = 1}), cjson.encode({[1.5] = 'x'}), cjson.encode({[0] = 1}), cjson.encode({[-1] = 1}), cjson.encode({1, k = 2}), cjson.encode({a = {b = {c = {}}}})
--> true "{\034a\034:1}" "{\0341.5\034:\034x\034}" "{\0340\034:1}" "{\034-1\034:1}" "{\0341\034:1,\034k\034:2}" "{\034a\034:{\034b\034:{\034c\034:{}}}}"

return cjson.encode({0.1, 1e20, 1e15, 1e14, 123456789012345, 1/3, -0, 2^53, 1e-7, 5e-324, 1.7976931348623157e308})
--> true "[0.1,1e+20,1e+15,1e+14,1.2345678901234e+14,0.33333333333333,-0,9.007199254741e+15,1e-07,4.9406564584125e-324,1.7976931348623e+308]"

local s = {} for i = 0, 255 do s[#s + 1] = string.char(i) end return cjson.encode(table.concat(s))
--> true "\034\092u0000\092u0001\092u0002\092u0003\092u0004\092u0005\092u0006\092u0007\092b\092t\092n\092u000b\092f\092r\092u000e\092u000f\092u0010\092u0011\092u0012\092u0013\092u0014\092u0015\092u0016\092u0017\092u0018\092u0019\092u001a\092u001b\092u001c\092u001d\092u001e\092u001f !\092\034#$%&'()*+,-.\092/0123456789:;<=>?@ABCDEFGHIJKLMNOPQRSTUVWXYZ[\092\092]^_`abcdefghijklmnopqrstuvwxyz{|}~\092u007f\128\129\130\131\132\133\134\135\136\137\138\139\140\141\142\143\144\145\146\147\148\149\150\151\152\153\154\155\156\157\158\159\160\161\162\163\164\165\166\167\168\169\170\171\172\173\174\175\176\177\178\179\180\181\182\183\184\185\186\187\188\189\190\191\192\193\194\195\196\197\198\199\200\201\202\203\204\205\206\207\208\209\210\211\212\213\214\215\216\217\218\219\220\221\222\223\224\225\226\227\228\229\230\231\232\233\234\235\236\237\238\239\240\241\242\243\244\245\246\247\248\249\250\251\252\253\254\255\034"

return cjson.encode({[3] = 'x'}), cjson.encode({[10] = 'x'}), cjson.encode({nil, 2}), pcall(cjson.encode, {[11] = 'x'})
--> true "[null,null,\034x\034]" "[null,null,null,null,null,null,null,null,null,\034x\034]" "[null,2]" false "Cannot serialise table: excessively sparse array"

return pcall(cjson.encode, {[2^31] = 1})
--> true true "{\0342147483648\034:1}"

return pcall(cjson.encode, {[math.huge] = 1})
--> true false "Cannot serialise number: must not be NaN or Inf"

return pcall(cjson.encode, 1/0)
--> true false "Cannot serialise number: must not be NaN or Inf"

return pcall(cjson.encode, {a = function() end})
--> true false "Cannot serialise function: type not supported"

return pcall(cjson.encode, {[true] = 1})
--> true false "Cannot serialise boolean: table key must be a number or string"

return cjson.encode(coroutine.create(function() end))
--> false "user_script:1: Cannot serialise thread: type not supported"

return cjson.encode()
--> false "user_script:1: bad argument #1 to 'encode' (expected 1 argument)"

return cjson.encode(1, 2)
--> false "user_script:1: bad argument #1 to 'encode' (expected 1 argument)"

return cjson.decode()
--> false "user_script:1: bad argument #1 to 'decode' (expected 1 argument)"

return cjson.decode('1', 2)
--> false "user_script:1: bad argument #1 to 'decode' (expected 1 argument)"

return cjson.decode({})
--> false "user_script:1: bad argument #1 to 'decode' (string expected, got table)"

return cjson.decode(12), cjson.decode(' [ 1 , 2 , { "a" : null , "b" : [ ] } ] ')
--> true 12 {[1]=1 [2]=2 [3]={["a"]=userdata: (nil) ["b"]={}}}

return cjson.decode('"\\u0041\\u00e9\\u20ac\\ud83d\\ude00\\"\\\\\\/\\b\\f\\n\\r\\t\\u0000x"')
--> true "A\195\169\226\130\172\240\159\152\128\034\092/\008\012\010\013\009\000x"

return cjson.decode('[1e3, -0.5, 1E-2, 0x10, 1e400, -1e400, 0x1p4, .5]')
--> false "user_script:1: Expected value but found invalid token at character 47"

return cjson.decode('[1e3, -0.5, 1E-2, 0x10, 1e400, -1e400, 0x1p4, 007, 1., -.5, +7, 0x, 1]')
--> false "user_script:1: Expected comma or array end but found invalid token at character 66"

return cjson.decode('[1e3, -0.5, 1E-2, 0x10, 1e400, -1e400, 0x1p4, 007, 1., -.5, +7, 0x1.8]')
--> true {[1]=1000 [2]=-0.5 [3]=0.01 [4]=16 [5]=inf [6]=-inf [7]=16 [8]=7 [9]=1 [10]=-0.5 [11]=7 [12]=1.5}

return cjson.decode('[inf, -Infinity, +INF, Infinity]'), #cjson.decode('[nan, NaN, nan(12_a), -nan]')
--> true {[1]=inf [2]=-inf [3]=inf [4]=inf} 4

return cjson.decode('{"a":1,"a":2,"":3}'), cjson.decode('{}') ~= nil, cjson.decode('null') == cjson.null, cjson.decode('[null]')[1] == cjson.null
--> true {[""]=3 ["a"]=2} true true true

return cjson.decode('')
--> false "user_script:1: Expected value but found T_END at character 1"

return cjson.decode('[1,]')
--> false "user_script:1: Expected value but found T_ARR_END at character 4"

return cjson.decode('[1')
--> false "user_script:1: Expected comma or array end but found T_END at character 3"

return cjson.decode('[1}')
--> false "user_script:1: Expected comma or array end but found T_OBJ_END at character 3"

return cjson.decode('{"a":1')
--> false "user_script:1: Expected comma or object end but found T_END at character 7"

return cjson.decode('{"a":1]')
--> false "user_script:1: Expected comma or object end but found T_ARR_END at character 7"

return cjson.decode('{"a" 1}')
--> false "user_script:1: Expected colon but found T_NUMBER at character 6"

return cjson.decode('{1:2}')
--> false "user_script:1: Expected object key string but found T_NUMBER at character 2"

return cjson.decode('{"a":1,}')
--> false "user_script:1: Expected object key string but found T_OBJ_END at character 8"

return cjson.decode('{,}')
--> false "user_script:1: Expected object key string but found T_COMMA at character 2"

return cjson.decode('[] []')
--> false "user_script:1: Expected the end but found T_ARR_BEGIN at character 4"

return cjson.decode('1 2')
--> false "user_script:1: Expected the end but found T_NUMBER at character 3"

return cjson.decode('1 "x"')
--> false "user_script:1: Expected the end but found T_STRING at character 3"

return cjson.decode('1 true')
--> false "user_script:1: Expected the end but found T_BOOLEAN at character 3"

return cjson.decode('1 null')
--> false "user_script:1: Expected the end but found T_NULL at character 3"

return cjson.decode('  tru')
--> false "user_script:1: Expected value but found invalid token at character 3"

return cjson.decode('[nul]')
--> false "user_script:1: Expected value but found invalid token at character 2"

return cjson.decode('[1e+]')
--> false "user_script:1: Expected comma or array end but found invalid token at character 3"

return cjson.decode('[-]')
--> false "user_script:1: Expected value but found invalid number at character 2"

return cjson.decode('[+x]')
--> false "user_script:1: Expected value but found invalid number at character 2"

return cjson.decode('[i]')
--> false "user_script:1: Expected value but found invalid token at character 2"

return cjson.decode("['a']")
--> false "user_script:1: Expected value but found invalid token at character 2"

return cjson.decode('"abc')
--> false "user_script:1: Expected value but found unexpected end of string at character 5"

return cjson.decode('"a\\x"')
--> false "user_script:1: Expected value but found invalid escape code at character 3"

return cjson.decode('"abc\\u12"')
--> false "user_script:1: Expected value but found invalid unicode escape code at character 5"

return cjson.decode('"\\udc00"')
--> false "user_script:1: Expected value but found invalid unicode escape code at character 2"

return cjson.decode('"\\ud800x"')
--> false "user_script:1: Expected value but found invalid unicode escape code at character 2"

return cjson.decode('"\\ud800\\u0041"')
--> false "user_script:1: Expected value but found invalid unicode escape code at character 2"

return cjson.decode('\0\0')
--> false "user_script:1: JSON parser does not support UTF-16 or UTF-32"

return cjson.decode('1\0')
--> false "user_script:1: JSON parser does not support UTF-16 or UTF-32"

return cjson.decode('12\0garbage'), pcall(cjson.decode, '"ab\0c"')
--> true 12 false "Expected value but found unexpected end of string at character 4"

return cjson.decode(string.rep('[', 1001))
--> false "user_script:1: Found too many nested data structures (1001) at character 1001"

return cjson.decode(string.rep('{"a":', 1001))
--> false "user_script:1: Found too many nested data structures (1001) at character 5001"

return #cjson.encode(cjson.decode(string.rep('[', 1000) .. string.rep(']', 1000)))
--> true 2000

local t = {} t.t = t return cjson.encode(t)
--> false "user_script:1: Cannot serialise, excessive nesting (1001)"

local c = cjson.new() return c.encode_max_depth(), c.decode_max_depth(), c.encode_number_precision(), c.encode_keep_buffer(), c.encode_invalid_numbers(), c.decode_invalid_numbers(), c.encode_sparse_array()
--> true 1000 1000 14 true false true false 2 10

local c = cjson.new() return c.encode_max_depth(2), c.encode({{}}), pcall(c.encode, {{{}}})
--> true 2 "[{}]" false "Cannot serialise, excessive nesting (3)"

local c = cjson.new() return c.decode_max_depth(2), #c.decode('[[]]'), pcall(c.decode, '[[[]]]')
--> true 2 1 false "Found too many nested data structures (3) at character 3"

local c = cjson.new() c.decode_max_depth(1e9) return c.decode(string.rep('[', 9000))
--> false "user_script:1: Found too many nested data structures (7999) at character 7999"

local c = cjson.new() c.decode_max_depth(1e9) return c.decode(string.rep('{"a":', 9000))
--> false "user_script:1: Found too many nested data structures (4000) at character 19996"

local c = cjson.new() c.encode_max_depth(1e9) local t = {} t[1] = t return c.encode(t)
--> false "user_script:1: Cannot serialise, excessive nesting (7998)"

local c = cjson.new() c.encode_max_depth(1e9) local t = {} t.t = t return c.encode(t)
--> false "user_script:1: Cannot serialise, excessive nesting (4000)"

local c = cjson.new() return c.encode_number_precision(3), c.encode({1/3, 1e10, 12345, -0.5, 100, 0})
--> true 3 "[0.333,1e+10,1.23e+04,-0.5,100,0]"

local c = cjson.new() return c.encode_keep_buffer(false), c.encode_keep_buffer('on'), c.encode_keep_buffer(true), c.encode_keep_buffer('off')
--> true false true true false

local c = cjson.new() return c.encode_invalid_numbers('null'), c.encode({1/0, -1/0, 0/0}), c.encode_invalid_numbers(true), c.encode({1/0, -1/0, 0/0})
--> true "null" "[null,null,null]" true "[inf,-inf,nan]"

local c = cjson.new() return c.decode_invalid_numbers(false), pcall(c.decode, '[0x10]')
--> true false false "Expected value but found invalid number at character 2"

local c = cjson.new() c.decode_invalid_numbers(false) return c.decode('[0, -0.5, 10]'), pcall(c.decode, '[nan]')
--> true {[1]=0 [2]=-0.5 [3]=10} false "Expected value but found invalid token at character 2"

local c = cjson.new() c.decode_invalid_numbers(false) return c.decode('[01]')
--> false "user_script:1: Expected value but found invalid number at character 2"

local c = cjson.new() c.decode_invalid_numbers(false) return c.decode('[-inf]')
--> false "user_script:1: Expected value but found invalid number at character 2"

local c = cjson.new() return c.encode_sparse_array(true), c.encode({[11] = 1}), c.encode_sparse_array(false, 0), c.encode({[12] = 1}), c.encode_sparse_array(true, 1, 2), c.encode({[3] = 1})
--> true true "{\03411\034:1}" false "[null,null,null,null,null,null,null,null,null,null,null,1]" true "{\0343\034:1}"

local c = cjson.new() return c.encode_sparse_array(nil, 2.9, nil)
--> true false 2 10

local c = cjson.new() c.encode_max_depth(3) local d = c.new() return d.encode_max_depth(), c.encode_max_depth(), cjson.encode_max_depth(), d._NAME, d._VERSION, d.null
--> true 1000 3 1000 "cjson" "2.1.0" userdata: (nil)

local c = cjson.new() return c.encode_max_depth(0)
--> false "user_script:1: bad argument #1 to 'encode_max_depth' (expected integer between 1 and 2147483647)"

local c = cjson.new() return c.encode_max_depth(1, 2)
--> false "user_script:1: bad argument #2 to 'encode_max_depth' (found too many arguments)"

local c = cjson.new() return c.encode_max_depth('x')
--> false "user_script:1: bad argument #1 to 'encode_max_depth' (number expected, got string)"

local c = cjson.new() return c.encode_number_precision(15)
--> false "user_script:1: bad argument #1 to 'encode_number_precision' (expected integer between 1 and 14)"

local c = cjson.new() return c.encode_sparse_array(1, 2, 3, 4)
--> false "user_script:1: bad argument #4 to 'encode_sparse_array' (found too many arguments)"

local c = cjson.new() return c.encode_sparse_array(false, 1, -1)
--> false "user_script:1: bad argument #1 to 'encode_sparse_array' (expected integer between 0 and 2147483647)"

local c = cjson.new() return c.encode_invalid_numbers('no')
--> false "user_script:1: bad argument #1 to 'encode_invalid_numbers' (invalid option 'no')"

local c = cjson.new() return c.encode_keep_buffer({})
--> false "user_script:1: bad argument #1 to 'encode_keep_buffer' (string expected, got table)"

return cjson.decode_array_with_array_mt
--> true nil

cjson.x = 1
--> false "user_script:1: Attempt to modify a readonly table"

return cjson.encode({2, 3, 4, 5, 6, [12] = 1}), pcall(cjson.encode, {2, 3, 4, 5, 6, [13] = 1})
--> true "[2,3,4,5,6,null,null,null,null,null,null,1]" false "Cannot serialise table: excessively sparse array"

return cjson.decode('"\\ud800\\ue000"')
--> false "user_script:1: Expected value but found invalid unicode escape code at character 2"

return cjson.decode('\t{\r\n"a" :\t[false,\r\n0xaF]\n}\r\n'), pcall(cjson.decode, '\f1')
--> true {["a"]={[1]=false [2]=175}} false "Expected value but found invalid token at character 1"

return cjson.decode('1 {')
--> false "user_script:1: Expected the end but found T_OBJ_BEGIN at character 3"

return cjson.decode('[:')
--> false "user_script:1: Expected value but found T_COLON at character 2"
