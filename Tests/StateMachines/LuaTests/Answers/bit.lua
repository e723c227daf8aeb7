return bit.tobit(0xffffffff), bit.tobit(2^31), bit.tobit(2^32 + 5), bit.tobit(-2^31 - 1), bit.tobit(1.5), bit.tobit(2.5), bit.tobit(-0.5), bit.tobit('0x10'), bit.tobit(2^53 + 2), bit.tobit(1e300), bit.tobit(1/0), bit.tobit(0/0)
--> true -1 -2147483648 5 2147483647 2 2 0 16 1 -2013235812 0 0

return bit.tohex(1), bit.tohex(-1, 4), bit.tohex(0xabcdef, -6), bit.tohex(255, 0), bit.tohex(255, 100), bit.tohex(255, -100), bit.tohex('255', '2')
--> true "00000001" "ffff" "ABCDEF" "" "000000ff" "000000FF" "ff"

return bit.bnot(0), bit.bnot(-1), bit.bnot(5), bit.band(7), bit.band(0xff, 0x3c, 6), bit.bor(1, 2, 4, 2^31), bit.bxor(0xff, 0xf, -1)
--> true -1 0 -6 7 4 -2147483641 -241

return bit.lshift(1, 31), bit.lshift(1, 32), bit.lshift(1, -1), bit.rshift(-1, 28), bit.rshift(-1, 32), bit.arshift(-256, 4), bit.arshift(-1, 31), bit.arshift(256, 4)
--> true -2147483648 1 -2147483648 15 -1 -16 -1 16

return bit.rol(0x12345678, 12), bit.ror(0x12345678, 12), bit.rol(5, 0), bit.ror(5, 32), bit.bswap(0x12345678), bit.bswap(255)
--> true 1164411171 1736516421 5 5 2018915346 -16777216

return bit.tobit()
--> false "user_script:1: bad argument #1 to 'tobit' (number expected, got no value)"

return bit.band('x')
--> false "user_script:1: bad argument #1 to 'band' (number expected, got string)"

return bit.band(1, {}, 'x')
--> false "user_script:1: bad argument #3 to 'band' (number expected, got string)"

return bit.bor(nil, {})
--> false "user_script:1: bad argument #1 to 'bor' (number expected, got nil)"

return bit.lshift(1)
--> false "user_script:1: bad argument #2 to 'lshift' (number expected, got no value)"

return bit.tohex(1, nil)
--> false "user_script:1: bad argument #2 to 'tohex' (number expected, got nil)"

return bit.tohex(1, 'x')
--> false "user_script:1: bad argument #2 to 'tohex' (number expected, got string)"
