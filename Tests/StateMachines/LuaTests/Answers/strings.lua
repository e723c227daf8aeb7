return ('abc'):len(), ('abc'):upper(), ('ABC'):lower(), ('abc'):reverse(), ('ab'):rep(3), ('ab'):rep(0), ('ab'):rep(-1), (''):rep(5)
--> true 3 "ABC" "abc" "cba" "ababab" "" "" ""

return ('hello'):sub(2, 3), ('hello'):sub(-3), ('hello'):sub(2), ('hello'):sub(10), ('hello'):sub(-10, 2), ('hello'):sub(3, 2), ('hello'):sub(0), ('hello'):sub(2, -2)
--> true "el" "llo" "ello" "" "he" "" "hello" "ell"

return ('abc'):byte(), ('abc'):byte(2), ('abc'):byte(1, 3), ('abc'):byte(-1), ('abc'):byte(10), (''):byte()
--> true 97 98 97 99 nil

return string.char(), string.char(65, 66, 0, 255)
--> true "" "AB\000\255"

return pcall(string.char, 256)
--> true false "bad argument #1 to '?' (invalid value)"

return pcall(string.char, -1)
--> true false "bad argument #1 to '?' (invalid value)"

return ('hello world'):find('wor'), ('hello'):find('l'), ('hello'):find('xyz'), ('hello'):find(''), ('hello'):find('', 10), ('hello'):find('l', 4), ('hello'):find('l', -2)
--> true 7 3 nil 1 6 4 4 4

return ('a.b'):find('.', 1, true), ('a.b'):find('%.'), ('a+b'):find('+', 1, true), ('aXb'):find('%u')
--> true 2 2 2 2 2

return ('hello'):find('(l)(l)'), ('hello'):find('()ll()')
--> true 3 3 4 3 5

return ('key=value'):match('(%w+)=(%w+)'), ('  trim  '):match('^%s*(.-)%s*$'), ('2024-01-02'):match('(%d+)-(%d+)-(%d+)')
--> true "key" "trim" "2024" "01" "02"

return ('hello'):match('l+'), ('hello'):match('x*'), ('hello'):match('^h'), ('hello'):match('^e'), ('hello'):match('o$'), ('hello'):match('.', 3)
--> true "ll" "" "h" nil "o" "l"

return ('f(a(b)c)d'):match('%b()'), ('THE (quick) fox'):find('%((%a+)%)'), ('hello world'):match('%f[%w]%w+$')
--> true "(a(b)c)" 5 "world"

return ('abcabc'):match('(abc)%1'), ('"x" \'y\''):match('(["\'])(.-)%1')
--> true "abc" "\034" "x"

return ('a1b2'):gsub('%d', '<%0>'), ('hello'):gsub('l', 'L', 1), ('hello'):gsub('', '-'), ('abc'):gsub('%w', '%0%0')
--> true "a<1>b<2>" "heLlo" "-h-e-l-l-o-" "aabbcc" 3

return ('hello world'):gsub('o', {o = '0'}), ('$name is $age'):gsub('%$(%w+)', {name = 'Bob', age = 7}), ('abc'):gsub('b', function() return false end), ('abc'):gsub('.', function(c) return c:byte() .. ',' end)
--> true "hell0 w0rld" "Bob is 7" "abc" "97,98,99," 3

return ('abc'):gsub('(a)(b)', '%2%1'), ('abc'):gsub('^a', 'x'), ('aaa'):gsub('^a', 'x'), ('a b c'):gsub(' ', ''), ('x'):gsub('x', '%%')
--> true "bac" "xbc" "xaa" "abc" "%" 1

return ('abc'):gsub('b', '%')
--> true "a\000c" 1

return pcall(string.gsub, 'abc', 'b', '%2')
--> true false "invalid capture index"

return pcall(string.gsub, 'abc', 'b', {b = {}})
--> true false "invalid replacement value (a table)"

return pcall(string.gsub, 'abc', 'b')
--> true false "bad argument #3 to '?' (string/function/table expected)"

return pcall(string.gsub, 'abc', 'b', true)
--> true false "bad argument #3 to '?' (string/function/table expected)"

local t = {} for k, v in ('a=1, b=2'):gmatch('(%w+)=(%w+)') do t[k] = v end return t
--> true {["a"]="1" ["b"]="2"}

local t = {} for w in ('one two  three'):gmatch('%a+') do t[#t + 1] = w end return t
--> true {[1]="one" [2]="two" [3]="three"}

local t = {} for p in ('abc'):gmatch('()') do t[#t + 1] = p end return t
--> true {[1]=1 [2]=2 [3]=3 [4]=4}

return pcall(string.find, 'a', '[a')
--> true false "malformed pattern (missing ']')"

return pcall(string.find, 'a', '%')
--> true false "malformed pattern (ends with '%')"

return pcall(string.find, 'a', '(a')
--> true false "unfinished capture"

return pcall(string.find, 'a', 'a)')
--> true true nil

return pcall(string.find, 'a', '%f')
--> true false "missing '[' after '%f' in pattern"

return pcall(string.find, 'a', '%b')
--> true false "unbalanced pattern"

return pcall(string.find, 'a', '%1')
--> true false "invalid capture index"

return pcall(string.find, 'a', '(' .. ('()'):rep(40))
--> true false "too many captures"

return ('[]'):find('[]]'), ('a-b'):find('[a%-]', 2), ('^'):find('[%^]'), ('x^'):find('[x^]+'), ('abc'):find('[^a]'), ('a]'):find('[^]]')
--> true 2 2 1 1 2 1 1

return ('\0a\0'):find('%z', 2), ('a\0b'):len(), ('\255\254'):byte(1, 2), ('é'):len()
--> true 3 3 255 2

return ('abc123'):gsub('%a', ''), ('abc 123'):gsub('%D', ''), ('a.b,c'):gsub('%p', '!'), ('\1a'):gsub('%c', '?'), ('fa9z'):gsub('%x', '.')
--> true "123" "123" "a!b!c" "?a" "...z" 3

return string.format('%d %i %5d|%-5d|%05d %+d', 1, 2.9, 3, 4, 5, 6), string.format('% d', 7)
--> true "1 2     3|4    |00005 +6" " 7"

return string.format('%d', -3.7), string.format('%d', 2 ^ 31), string.format('%d', '10'), string.format('%u', 42), string.format('%.3d', 5)
--> true "-3" "2147483648" "10" "42" "005"

return string.format('%x %X %#x %o %#o', 255, 255, 255, 8, 8), string.format('%08x', 3735928559), string.format('%x', 2 ^ 40)
--> true "ff FF 0xff 10 010" "deadbeef" "10000000000"

return string.format('%f %.2f %10.3f|%-10.1f|%+.1f %.0f', 1.5, 3.14159, 2.71828, 1.25, 2, 0.5)
--> true "1.500000 3.14      2.718|1.2       |+2.0 0"

return string.format('%.0f %.0f %.0f %.0f %.1f %.2f', 0.5, 1.5, 2.5, 3.5, 0.25, 1.005), string.format('%.20f', 0.1)
--> true "0 2 2 4 0.2 1.00" "0.10000000000000000555"

return string.format('%e %.2e %E %.0e', 12345.678, 0.00012, 1e100, 15), string.format('%#.0f %#.0e', 3, 3)
--> true "1.234568e+04 1.20e-04 1.000000E+100 2e+01" "3. 3.e+00"

return string.format('%g %g %g %g %g %g', 1e20, 0.0001, 0.00001, 123456, 1234567, 100), string.format('%.3g %.10g %#g %G', 1234.5, 0.1, 1.5, 1e-10)
--> true "1e+20 0.0001 1e-05 123456 1.23457e+06 100" "1.23e+03 0.1 1.50000 1E-10"

return string.format('%g %f %5.1f|%e', 1 / 0, -1 / 0, 1 / 0, 0), string.format('%.14g', 2 ^ 53), string.format('%.17g %.16g', 0.1, 0.1)
--> true "inf -inf   inf|0.000000e+00" "9.007199254741e+15" "0.10000000000000001 0.1"

return string.format('%s %s %s %5s|%-5s|%.2s', 'a', 1, 1.5, 'ab', 'cd', 'efgh'), string.format('%%'), string.format('%c%c', 72, 105)
--> true "a 1 1.5    ab|cd   |ef" "%" "Hi"

return string.format('%q', 'a "quoted" \\ line\nnext\0zero\r')
--> true "\034a \092\034quoted\092\034 \092\092 line\092\010next\092000zero\092r\034"

return string.format('%s', nil)
--> false "user_script:1: bad argument #2 to 'format' (string expected, got nil)"

return string.format('%s', 'a\0b'), string.format('%s', ('x'):rep(100) .. '\0y'):len(), string.format('%5s', 'a\0b'), string.format('[%c]', 0)
--> true "a" 102 "    a" "[]"

return string.format('%99.99f', 1 / 3)
--> true "0.333333333333333314829616256247390992939472198486328125000000000000000000000000000000000000000000000"

return string.format('%5d %-5d|% 5d|%+5d|%-+5d|', 42, 42, 42, 42, 42), string.format('%5.3d|%-8.3d|%08.3d', 7, 7, 7)
--> true "   42 42   |   42|  +42|+42  |" "  007|007     |     007"

return ('x'):rep(3, ','), ('%d'):format(3), #('abc'), ('a'):byte() + 1
--> true "xxx" "3" 3 98

return pcall(string.gfind, 'a', 'a')
--> true true function

return ('abc'):find('b', nil, true), ('aaa'):find('a-', 2), ('aaab'):match('a-b'), ('aaab'):match('^(a-)b')
--> true 2 2 "aaab" "aaa"

return ('x = 1 -- c'):match('^(.-)%s*%-%-'), ('a,b,,c'):gsub(',', ';'), ('/a/b/c'):match('([^/]+)$'), ('path/to/file.txt'):match('^(.*)/([^/]*)%.(%w+)$')
--> true "x = 1" "a;b;;c" "c" "path/to" "file" "txt"

return (' a b '):gsub('^%s+', ''), ('abc'):gsub('', ''), ('a'):gsub('a*', 'x'), ('baac'):gsub('a*', 'x')
--> true "a b " "abc" "xx" "xbxxcx" 4

return ('aZ[{'):lower(), ('`az{A'):match('%l+'), ('ab'):match('a?ab'), ('(a'):match('%b()'), ('ab'):find('%f[%A]'), ('aba'):match('(ab)%1'), ('a'):gsub('a', 5), ('a'):gsub('a', {a = 1.5})
--> true "az[{" "az" "ab" nil 3 nil "5" "1.5" 1

return string.format('%x %.0d|%05f %d', 2 ^ 63, 0, math.huge, 2 ^ 63), pcall(string.match, 'a', 'a)')
--> true "8000000000000000 |  inf -9223372036854775808" false "invalid pattern capture"
