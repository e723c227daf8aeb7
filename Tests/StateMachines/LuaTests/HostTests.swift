import Lua
import Primitives
import Testing

@Suite struct HostTests {
    private static let module = LuaEnvironment.Module(
        "host",
        [
            "twice": { call throws(LuaError) in call.return(LuaValue(try call.number(0) * 2)) },
            "bytes": { call throws(LuaError) in
                let table = try call.table(array: 4)
                for (index, byte) in try call.string(0).buffer.enumerated() { table[index + 1] = LuaValue(Int(byte)) }
                call.return(LuaValue(table), LuaValue(true))
            },
            "refuse": { call throws(LuaError) in throw call.error("not today") },
            "map": { call throws(LuaError) in
                let (source, result) = (try call.table(0), try call.table())
                call.return(LuaValue(result))
                for index in 1...max(1, source.length) { result[index] = try call.call(call[1], source[index]) }
            },
            "add": { call throws(LuaError) in
                let number = try call.integer(0)
                call.host?.assumingMemoryBound(to: Int.self).pointee += number
            },
            "keep": { call throws(LuaError) in call.keep(call[0]) },
        ],
        constants: ["name": .string("test"), "level": .number(3), "isHere": .boolean(true), "null": .userdata(0)]
    )
    private let interpreter = LuaInterpreter(LuaEnvironment([HostTests.module]))

    private func run(_ text: String, _ keys: [String] = [], _ arguments: [String] = []) throws -> LuaValue {
        try interpreter.run(
            LuaScript(Array(text.utf8)),
            keys: keys.map { Array($0.utf8) },
            arguments: arguments.map { Array($0.utf8) }
        )
    }

    private func message(_ text: String) -> String {
        do {
            return "no error: \(try run(text).kind.name)"
        } catch let error as LuaError {
            return error.text
        } catch {
            return "\(error)"
        }
    }

    @Test("a script sees its keys and arguments, and nothing of the run before")
    func arguments() throws {
        #expect(try run("KEYS.x = 1 return KEYS[1] .. ARGV[2]", ["k"], ["a", "b"]).string?.text == "kb")
        #expect(try run("return #KEYS + #ARGV == 0 and KEYS.x == nil").boolean == true)
        #expect(try run("return KEYS").table?.length == 0)
    }

    @Test("values have the kind that the script gave them")
    func kinds() throws {
        #expect(try run("return").isNil)
        #expect(try run("return false").boolean == false)
        #expect(try run("return 1.5").number == 1.5)
        #expect(try run("return 'a\\0b'").string?.bytes == [97, 0, 98])
        #expect(try run("return host.null").userdata == 0)
        #expect(try run("return host.null == host.null and host.null ~= nil").boolean == true)
        #expect(try run("return function() end").kind == .function)
        let table = try #require(try run("return {1, 2, x = {3}}").table)
        #expect(table.length == 2 && table[2].number == 2)
        var keys: [String] = []
        table.forEach { key, _ in
            keys.append(key.string?.text ?? "\(key.number ?? 0)")
            return true
        }
        #expect(keys == ["1.0", "2.0", "x"])
    }

    @Test("native functions take arguments and return results")
    func natives() throws {
        #expect(try run("return host.twice('21')").number == 42)
        #expect(try run("local t, ok = host.bytes('AB') return ok and t[1] * 100 + t[2]").number == 6566)
        #expect(try run("return host.name .. host.level").string?.text == "test3")
        #expect(try run("return host.map({1, 2}, function(x) return x * 10 end)[2]").number == 20)
        #expect(
            message("return host.twice({})") == "user_script:1: bad argument #1 to 'twice' (number expected, got table)"
        )
        #expect(message("\nhost.refuse()") == "user_script:2: not today")
        #expect(message("host.x = 1") == "user_script:1: Attempt to modify a readonly table")
    }

    @Test("native functions reach the host's state")
    func host() throws {
        var total = 0
        let script = try LuaScript(Array("for i = 1, 4 do host.add(i) end".utf8))
        try withUnsafeMutablePointer(to: &total) { _ = try interpreter.run(script, host: UnsafeMutableRawPointer($0)) }
        #expect(total == 10)
    }

    @Test("the heap keeps what a native function has kept, and what it has returned")
    func kept() throws {
        let script = """
            host.keep({'kept'})
            local result = host.map({1, 2, 3, 4, 5}, function(x)
                local t = {}
                for i = 1, 30000 do t[i % 10] = {i} end
                return {x}
            end)
            return result[1][1] + result[5][1]
            """
        #expect(try run(script).number == 6)
    }

    @Test("an error has the value and the line of the script")
    func errors() throws {
        for (text, line) in [("error('x')", 1), ("\n\nerror({err = 'x'})", 3), ("\nlocal x = nil\nx()", 3)] {
            do {
                _ = try run(text)
                Issue.record("\(text) has no error")
            } catch let error as LuaError {
                #expect(error.line == line && error.cause == .script)
            }
        }
        do {
            _ = try LuaScript(Array("return\n}".utf8), name: "f")
            Issue.record("the script is none")
        } catch {
            #expect(error.message == "f:2: unexpected symbol near '}'")
        }
    }

    @Test("a function that a run has left is called in the same run")
    func functions() throws {
        let function = try run("local n = 10 return function(keys, args) n = n + 1 return n .. keys[1] .. #args end")
        let keys = [Array("k".utf8)]
        #expect(try interpreter.call(function, keys: keys, arguments: []).string?.text == "11k0")
        #expect(try interpreter.call(function, keys: keys, arguments: keys).string?.text == "12k1")
    }

    @Test("a table behaves like a dictionary, whatever is added and removed")
    func tables() throws {
        let check: LuaNative = { call throws(LuaError) in
            var random = Xoshiro256(seed: UInt64(try call.integer(0)))
            let table = try call.table()
            var model: [Int: Int] = [:]
            for _ in 0..<2000 {
                let key = Int(random.next() % 60) - 5
                let value = random.next() % 3 == 0 ? nil : Int(random.next() % 1000)
                // Every other key is a string.
                let name = key % 2 == 0 ? LuaValue(key) : try call.string("k\(key)")
                table[name] = value.map { LuaValue($0) } ?? .nil
                model[key] = value
                let length = table.length
                if length > 0, table[length].isNil { throw call.error("length \(length)") }
                if !table[length + 1].isNil { throw call.error("length \(length)") }
            }
            var count = 0
            table.forEach { _, _ in
                count += 1
                return true
            }
            var isSame = count == model.count
            for (key, value) in model {
                let name = key % 2 == 0 ? LuaValue(key) : try call.string("k\(key)")
                isSame = isSame && table[name].number == Double(value)
            }
            call.return(LuaValue(isSame))
        }
        let interpreter = LuaInterpreter(LuaEnvironment([LuaEnvironment.Module("_G", ["check": check])]))
        for seed in 0..<50 {
            let script = try LuaScript(Array("return check(\(seed))".utf8))
            #expect(try interpreter.run(script).boolean == true, "\(seed)")
        }
    }
}
