return struct.pack('bBhHlLTiI', 1, 2, 3, 4, 5, 6, 7, 8, 9), struct.size('bBhHlLTiI')
--> true "\001\002\003\000\004\000\005\000\000\000\000\000\000\000\006\000\000\000\000\000\000\000\007\000\000\000\000\000\000\000\008\000\000\000\009\000\000\000" 38

return struct.pack('>bBhHlLTiI', -1, -2, -3, -4, -5, -6, -7, -8, -9)
--> true "\255\254\255\253\255\252\255\255\255\255\255\255\255\251\255\255\255\255\255\255\255\250\255\255\255\255\255\255\255\249\255\255\255\248\255\255\255\247"

return struct.pack('<i1i2i3i4i5i6i7i8i9i16i32', 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, -11)
--> true "\001\002\000\003\000\000\004\000\000\000\005\000\000\000\000\006\000\000\000\000\000\007\000\000\000\000\000\000\008\000\000\000\000\000\000\000\009\000\000\000\000\000\000\000\000\010\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\245\255\255\255\255\255\255\255\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000"

return struct.pack('>i3I16', -2, -2), struct.pack('i0', 5), struct.pack('fd>fd', 1.5, 0.1, 1.5, 0.1), struct.pack('fd', 0/0, 0/0), struct.pack('f', 1e300)
--> true "\255\255\254\000\000\000\000\000\000\000\000\255\255\255\255\255\255\255\254" "" "\000\000\192?\154\153\153\153\153\153\185??\192\000\000?\185\153\153\153\153\153\154" "\000\000\192\255\000\000\000\000\000\000\248\255" "\000\000\128\127"

return struct.pack('!8bi', 1, 2), struct.pack('!bd', 1, 2), struct.pack('!4bd', 1, 2), struct.pack('!2 b i3', 1, 2), struct.pack('bi', 1, 2), struct.size('!bdb!2i')
--> true "\001\000\000\000\002\000\000\000" "\001\000\000\000\000\000\000\000\000\000\000\000\000\000\000@" "\001\000\000\000\000\000\000\000\000\000\000@" "\001\000\002\000\000" "\001\002\000\000\000" 22

return struct.pack('sc0c2xc', 'ab', 'cd', 'efg', 'hi'), struct.pack('s', 'a\0b'), struct.pack('b\0b', 1, 2), struct.pack('')
--> true "ab\000cdef\000h" "a\000b\000" "\001" ""

return struct.pack('LLLL', 2^63, 2^64, 2^65, -2^64), struct.pack('bbb', 300, -300, 1.9), struct.pack('lL', '12', '0x10')
--> true "\000\000\000\000\000\000\000\128\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\000\128" ",\212\001" "\012\000\000\000\000\000\000\000\016\000\000\000\000\000\000\000"

return struct.unpack('<bBhHlLTiI', struct.pack('<bBhHlLTiI', -1, 254, -3, 65532, -5, 6, 7, -8, 9))
--> true -1 254 -3 65532 -5 6 7 -8 9 39

return struct.unpack('>i3I3i9i16', struct.pack('>i3I3i9i16', -2, 5, 7, -9))
--> true -2 5 7 -9 32

return struct.unpack('fdsc2', struct.pack('fdsc2', 1.5, 0.1, 'ab', 'cde'))
--> true 1.5 0.1 "ab" "cd" 18

return struct.unpack('Bc0B', '\3abcde')
--> true "abc" 100 6

return struct.unpack('sc0', '3\0abcde')
--> true "abc" 6

return struct.unpack('c0', 'abc')
--> false "user_script:1: format 'c0' needs a previous size"

return struct.unpack('c1c0', 'abc')
--> false "user_script:1: format 'c0' needs a previous size"

return struct.unpack('bc0', '\255abc')
--> false "user_script:1: bad argument #2 to 'unpack' (data string too short)"

return struct.unpack('bc0', '\9abc')
--> false "user_script:1: bad argument #2 to 'unpack' (data string too short)"

return struct.unpack('xb', 'abc'), struct.unpack('b', 'abc', 3), struct.unpack('', 'abc'), struct.unpack('', 'abc', 7), struct.unpack('', 'abc', -7)
--> true 98 99 1 7 -7

return struct.unpack('b', 'abc', 4)
--> false "user_script:1: bad argument #2 to 'unpack' (data string too short)"

return struct.unpack('b', 'abc', 0)
--> false "user_script:1: bad argument #3 to 'unpack' (offset must be 1 or greater)"

return struct.unpack('b', 'abc', -1)
--> false "user_script:1: bad argument #2 to 'unpack' (data string too short)"

return struct.unpack('i', 'abc')
--> false "user_script:1: bad argument #2 to 'unpack' (data string too short)"

return struct.unpack('s', 'abc')
--> false "user_script:1: unfinished string in data"

return struct.unpack('!4bi', '\1\0\0\0\2\0\0\0'), struct.unpack(' < b > h', '\1\0\2')
--> true 1 1 2 4

return select('#', struct.unpack(('b'):rep(7997), ('x'):rep(8000)))
--> true 7998

return struct.unpack(('b'):rep(7998), ('x'):rep(8000))
--> false "user_script:1: stack overflow (too many results)"

return struct.size('i33')
--> false "user_script:1: integral size 33 is larger than limit of 32"

return struct.size('c99999999999')
--> false "user_script:1: integral size overflow"

return struct.size('!3')
--> false "user_script:1: alignment 3 is not a power of 2"

return struct.size('!0')
--> false "user_script:1: alignment 0 is not a power of 2"

return struct.size('s')
--> false "user_script:1: bad argument #1 to 'size' (option 's' has no fixed size)"

return struct.size('c0')
--> false "user_script:1: bad argument #1 to 'size' (option 'c0' has no fixed size)"

return struct.size('c2147483647c2147483647'), struct.size('z'), struct.size('w5')
--> true 4294967294 0 0

return struct.size('?')
--> false "user_script:1: bad argument #1 to 'size' (invalid format option '?')"

return struct.pack('z', 1)
--> false "user_script:1: bad argument #1 to 'pack' (invalid format option 'z')"

return struct.pack('5', 1)
--> false "user_script:1: bad argument #1 to 'pack' (invalid format option '5')"

return struct.unpack('z', 'abc')
--> false "user_script:1: bad argument #1 to 'unpack' (invalid format option 'z')"

return struct.pack('b')
--> false "user_script:1: bad argument #2 to 'pack' (number expected, got nil)"

return struct.pack('b', 'x')
--> false "user_script:1: bad argument #2 to 'pack' (number expected, got string)"

return struct.pack('bs', 1)
--> false "user_script:1: bad argument #3 to 'pack' (string expected, got nil)"

return struct.unpack('fc0', struct.pack('f', 1e30))
--> true "" 5

return struct.pack('c5', 'abc')
--> false "user_script:1: bad argument #3 to 'pack' (string too short)"

return struct.pack('s', {})
--> false "user_script:1: bad argument #2 to 'pack' (string expected, got table)"

return struct.pack()
--> false "user_script:1: bad argument #1 to 'pack' (string expected, got no value)"

return struct.unpack('b')
--> false "user_script:1: bad argument #2 to 'unpack' (string expected, got no value)"
