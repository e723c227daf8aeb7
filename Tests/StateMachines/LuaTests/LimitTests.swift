import Lua
import Testing

@Suite struct LimitTests {
    private let interpreter = LuaInterpreter(LuaEnvironment())

    private func run(_ text: String, _ limits: LuaLimits) throws -> LuaValue {
        try interpreter.run(LuaScript(Array(text.utf8)), limits: limits)
    }

    private func cause(_ text: String, _ limits: LuaLimits) throws -> LuaError.Cause? {
        do {
            _ = try run(text, limits)
            return nil
        } catch let error as LuaError {
            return error.cause
        }
    }

    private static let small = LuaLimits(instructions: 3_000_000, bytes: 4 << 20, depth: 1000)

    @Test(
        "an endless script is aborted, and cannot catch that",
        arguments: [
            "while true do end",
            "repeat until false",
            "for i = 1, math.huge do end",
            "for i = 1, 10, 0 do end while true do end",
            "local function f() return f() end f()",
            "while true do pcall(function() while true do end end) end",
            "while true do pcall(error) end",
            "local function f() pcall(f) end while true do f() end",
            "for _ in function() return 1 end do end",
            "while true do local x = ('x'):rep(100000) end",
            "while true do ('x'):rep(1000):gsub('.', '%0') end",
            "('a'):rep(40):find(('a?'):rep(40) .. ('a'):rep(40))",
            "('a'):rep(10000):find(('.-'):rep(20) .. 'b')",
            "('a'):rep(100000):find(('a'):rep(50000) .. 'b', 1, true)",
            "local t = {} for i = 1, 1000 do t[i] = i end while true do table.sort(t) end",
            "while true do string.format('%99.99f', 1) end",
            "local s = ('x'):rep(1000000) while true do local x = s == s .. '' end",
            "local t = setmetatable({}, {__index = function(t, k) return t[k + 1] end}) while true do pcall(t, 1) end",
            "while true do coroutine.wrap(function() while true do end end)() end",
            "while true do loadstring('return 1') end",
            "while true do unpack({}, 1, 7000) end",
            "table.insert({}, -1e15, 1)",
        ]
    )
    func instructions(_ script: String) throws {
        let cause = try cause(script, LuaLimits(instructions: 3_000_000))
        #expect(cause == .instructions, "\(script)")
    }

    @Test(
        "a script that uses too much memory is aborted, and cannot catch that",
        arguments: [
            "return ('x'):rep(1e9)",
            "return ('x'):rep(1e300)",
            "local s = 'x' while true do s = s .. s end",
            "local s = 'x' while true do pcall(function() s = s .. s end) end",
            "local t = {} for i = 1, 1e9 do t[i] = i end",
            "local t = {} for i = 1, 1e9 do t['k' .. i] = i end",
            "local t = {} while true do t = {t} end",
            "local t = {} while true do t[#t + 1] = {} end",
            "local t = {} while true do t[#t + 1] = function() return t end end",
            "local t = {} while true do t[#t + 1] = coroutine.create(function() end) end",
            "local t = {} for i = 1, 100 do t[i] = ('x'):rep(1e5) end return table.concat(t)",
            "return ('x'):rep(1e6):gsub('x', ('y'):rep(100))",
            "local t = {} while true do t[#t + 1] = loadstring('return 1') end",
        ]
    )
    func memory(_ script: String) throws {
        let cause = try cause(script, LuaLimits(instructions: 1_000_000_000, bytes: 4 << 20))
        #expect(cause == .memory, "\(script)")
    }

    @Test("work on long strings and tables counts as instructions")
    func charges() throws {
        let interpreter = LuaInterpreter(LuaEnvironment(ModuleTests.modules))
        func cost(_ work: String) throws -> Int {
            let text = "local s, t = ('x'):rep(16000), {} for i = 1, 4000 do t[i] = i end " + work
            _ = try interpreter.run(LuaScript(Array(text.utf8)))
            return interpreter.usedInstructions
        }
        let least: KeyValuePairs<String, Int> = [
            "s:upper()": 4000, "s:reverse()": 4000, "s:rep(2)": 2000, "s:sub(2)": 999, "s = s .. s": 2000,
            "t = s < s": 1000, "s:byte(1, 4001)": 1000, "s:find('y', 1, true)": 4000, "s:find('^x*')": 16_000,
            "s:find('^%bxy')": 16_000, "string.gsub('x', 'x', s)": 16_000, "table.concat(t)": 8000,
            "table.remove(t, 1)": 3999, "table.maxn(t)": 4000, "select(1, unpack(t))": 1999, "loadstring(s)": 256_000,
            "cjson.encode(s)": 4000, "cmsgpack.pack(t)": 8000,
            "table.insert(t, 1, 0)": 4000, "table.sort(t)": 16_000, "bit.bor(unpack(t))": 1999,
            "cmsgpack.pack(s)": 2000, "struct.pack('c0', s)": 2000, "cjson.encode(t)": 24_000,
            "cmsgpack.unpack(s:sub(1, 4000))": 16_000, "cjson.decode(cjson.encode(s))": 9000,
        ]
        let base = try cost("")
        for (work, count) in least { #expect(try cost(work) >= base + count, "\(work)") }
    }

    @Test(
        "library functions change no library, and return a bounded number of values",
        arguments: ["table.remove(math)", "table.sort(math)", "unpack({}, 1, 8001)", "('x'):rep(8001):byte(1, -1)"]
    )
    func refusals(_ script: String) throws {
        #expect(try cause(script, LimitTests.small) == .script)
    }

    @Test("each limit allows its maximum, and not one more")
    func maxima() throws {
        let limits: KeyValuePairs<String, Int> = [
            "unpack({}, 1, n)": 8000, "('x'):rep(n):byte(1, -1)": 8000, "('x'):find(('()'):rep(n))": 32,
            "('x'):rep(n):find(('x?'):rep(n))": 199, "struct.size('i' .. n)": 32,
            "('%' .. ('-'):rep(n) .. 'd'):format(1)": 5,
            "assert(loadstring('local a' .. (',a'):rep(n - 1)))": 200,
            "assert(loadstring('f(1' .. (',1'):rep(n - 2) .. ')'))": 250,
            "assert(loadstring(('do '):rep(n - 1) .. ('end '):rep(n - 1)))": 200,
            "local s = 'a' for i = 2, n do s = s .. ',a' .. i end "
                + "assert(loadstring('local ' .. s .. ' return function() return ' .. s .. ' end'))": 60,
            "local t = {x = 1} for i = 2, n do t = setmetatable({}, {__index = t}) end return t.x": 100,
            "local t = {} for i = 2, n do t = setmetatable({}, {__newindex = t}) end t.x = 1": 100,
            "local function f(i) if i < n then f(i + 1) end end f(2)": 1000,
            "local function f(i) if i < n then assert(pcall(f, i + 1)) end end f(0)": 199,
            "local function f(i) if i < n then assert(pcall(f, i + 1)) else loadstring('') end end f(0)": 50,
        ]
        for (text, most) in limits {
            for count in [most, most + 1] {
                let interpreter = LuaInterpreter(LuaEnvironment(ModuleTests.modules))
                let script = try LuaScript(Array("local n = \(count); \(text)".utf8))
                let isAllowed = (try? interpreter.run(script, limits: LimitTests.small)).map { _ in true } ?? false
                #expect(isAllowed == (count == most), "\(count): \(text)")
            }
        }
    }

    @Test("a script may use its last instruction", arguments: ["return 1", "for i = 1, 9 do end"])
    func lastInstruction(_ script: String) throws {
        _ = try run(script, LuaLimits())
        let used = interpreter.usedInstructions
        #expect(try cause(script, LuaLimits(instructions: used)) == nil)
        #expect(try cause(script, LuaLimits(instructions: used - 1)) == .instructions)
    }

    @Test("garbage does not count as memory for long")
    func garbage() throws {
        let limits = LuaLimits(instructions: 1_000_000_000, bytes: 4 << 20)
        let script = "local n = 0 for i = 1, 300000 do local t = {i, tostring(i)} n = n + #t end return n"
        #expect(try run(script, limits).number == 600_000)
    }

    @Test("call depth is limited, and tail calls do not count")
    func depth() throws {
        let limits = LuaLimits(depth: 500)
        #expect(try cause("local function f() return 1 + f() end return f()", limits) == .depth)
        #expect(try cause("local function f() f() end pcall(f) return 1", limits) == .depth)
        let split = "local function f(n, g) if n > 0 then f(n - 1, g) elseif g then g(400) end end"
        #expect(try cause(split + " f(400, coroutine.wrap(f))", limits) == .depth, "coroutines count together")
        let inner = "local function f(n) if n > 0 then f(n - 1) end end f(400) return 1"
        #expect(try run(inner, limits).number == 1)
        let tail = "local function f(n) if n > 0 then return f(n - 1) end return 'end' end return f(100000)"
        #expect(try run(tail, limits).string?.text == "end")
    }

    @Test("an interpreter is still usable after a limit was exceeded")
    func after() throws {
        for _ in 0..<20 {
            #expect(try cause("local t = {} while true do t = {t} end", LimitTests.small) != nil)
            #expect(try cause("coroutine.wrap(function() while true do end end)()", LimitTests.small) != nil)
            #expect(try run("return #KEYS + 5", LimitTests.small).number == 5)
        }
    }

    /// Scripts that nest Swift calls.
    private static let nested = [
        "local function f() return pcall(f) end return f()",
        "local function f() return (pcall(f)) end return f()",
        "local function f() table.sort({1, 2, 3}, function(a, b) f() return a < b end) end f()",
        "local function f() return (('x'):gsub('x', f)) end f()",
        "local function f() return coroutine.wrap(f)() end f()",
        "local function f() return (coroutine.resume(coroutine.create(f))) end f()",
        "local t = setmetatable({}, {}) getmetatable(t).__index = function(t, k) return t[k .. 'x'] end return t.x",
        "local t = {} getmetatable('').__index = nil",
        "local t = setmetatable({}, {__tostring = function(t) return tostring(t) end}) return tostring(t)",
        "local m = {} m.__add = function(a, b) return a + b end local t = setmetatable({}, m) return t + t",
        "local m = {} m.__concat = function(a, b) return a .. b end local t = setmetatable({}, m) return t .. t",
        "local m = {} m.__eq = function(a, b) return a == b end return setmetatable({}, m) == setmetatable({}, m)",
        "local m = {} m.__lt = function(a, b) return a < b end local t = setmetatable({}, m) return t < t",
        "local m = {} m.__call = function(self) return (self()) end local t = setmetatable({}, m) return t()",
        "local m = {} m.__call = setmetatable({}, m) return m.__call()",
        "return ('x'):rep(1000):find(('x?'):rep(500))",
        "return ('x'):rep(1000):find(('('):rep(31) .. 'x' .. (')'):rep(31))",
        "return loadstring(('('):rep(100000))",
        "return loadstring('return ' .. ('{'):rep(100000))",
        "return loadstring('return ' .. ('-'):rep(1) .. (' -'):rep(100000) .. '1')",
        "return loadstring('return ' .. ('not '):rep(100000) .. '1')",
        "return loadstring(('do '):rep(100000))",
        "return loadstring(('if 1 then '):rep(100000))",
        "return loadstring(('local function f() '):rep(100000))",
        "return loadstring('return ' .. ('function() return '):rep(100000))",
        "return loadstring('return ' .. ('f('):rep(100000))",
        "return loadstring('return ' .. ('{['):rep(100000))",
        "return loadstring('return ' .. ('{a = {['):rep(100000))",
        "return loadstring(('for a in b do for a = 1, 2 do '):rep(100000))",
        "return loadstring('return ' .. ('-(a)[{f('):rep(100000))",
        "return loadstring('return ' .. ('a['):rep(100000))",
        "return loadstring('return ' .. ('1 + '):rep(100000) .. '1')",
        "return loadstring('return ' .. ('1 ^ '):rep(100000) .. '1')",
        "return loadstring('return a' .. ('.a'):rep(100000))",
        "return loadstring('return a' .. ('()'):rep(100000))",
        "return loadstring('return ' .. ('a or '):rep(100000) .. 'a')",
        "return loadstring(('if a then elseif '):rep(1) .. ('a then elseif '):rep(50000) .. 'a then end')",
        "local t = {} for i = 1, 200000 do t = {t} end return 1",
        "local f = function() end for i = 1, 100000 do local g = f f = function() return g end end return 1",
        "local function f(n) if n == 0 then return pcall(error, 'x') end return (f(n - 1)) end return f(10000)",
        "local function f(...) return select('#', ...) end return f(unpack({}, 1, 7999))",
        "local t = {} for i = 7000, 1, -1 do t[i] = i end return #t",
    ]

    @Test("no script needs more than the 512 KiB of stack that a small thread has")
    func stack() throws {
        SmallThread.run { _ in
            let interpreter = LuaInterpreter(LuaEnvironment())
            for text in LimitTests.nested {
                // Failing is fine here, as long as it returns.
                guard let script = try? LuaScript(Array(text.utf8)) else { continue }
                _ = try? interpreter.run(script, limits: LuaLimits(instructions: 20_000_000))
            }
            return nil
        }
    }
}
