import Foundation
import Glibc
import Lua
import Primitives
import TestKit
import Testing

@Suite(.ownThread(nice: 5)) struct DeterminismTests {
    /// `VENCEJO_LUA_PROGRAMS` asks for more.
    private let count =
        ProcessInfo.processInfo.environment["VENCEJO_LUA_PROGRAMS"].flatMap { UInt64($0) }
        ?? Effort.of(120, thorough: 400)
    private let frame: LuaScript

    init() throws { frame = try LuaScript(Array(KnownAnswers.frame.utf8), name: "frame") }

    private func answer(_ interpreter: LuaInterpreter, _ program: String, bytes: Int = 64 << 20) -> String {
        let limits = LuaLimits(instructions: 50_000_000, bytes: bytes)
        do {
            let result = try interpreter.run(frame, arguments: [Array(program.utf8)], limits: limits)
            return result.string?.text ?? "no text"
        } catch {
            return "\(error.cause): \(error.text)"
        }
    }

    @Test("a program gives the same answer on every interpreter, after whatever it has run before")
    func sameAnswer() {
        let environment = LuaEnvironment()
        let used = LuaInterpreter(environment)
        for seed in 0..<count {
            let program = RandomProgram.text(seed: seed)
            let expected = answer(LuaInterpreter(LuaEnvironment()), program)
            let instructions = used.usedInstructions
            #expect(answer(used, program) == expected, "\(seed)")
            let counted = used.usedInstructions
            #expect(answer(used, program) == expected, "\(seed)")
            #expect(used.usedInstructions == counted, "\(seed): \(instructions)")
        }
    }

    @Test("when the heap collects makes no difference")
    func collections() {
        let interpreter = LuaInterpreter(LuaEnvironment())
        for seed in 0..<count {
            let program = RandomProgram.text(seed: seed)
            let expected = answer(interpreter, program)
            // A smaller limit makes it collect all the time.
            let frequent = answer(interpreter, program, bytes: 200_000)
            if !frequent.hasPrefix("memory") { #expect(frequent == expected, "\(seed)") }
        }
    }

    @Test("random programs answer as in Redis", .enabled(if: RedisProcess.isInstalled))
    func redis() throws {
        let server = try RedisProcess(port: 8800 + Int(getpid() % 1000))
        defer { server.stop() }
        try server.start()
        let interpreter = LuaInterpreter(LuaEnvironment())
        for seed in 0..<count {
            let program = RandomProgram.text(seed: seed)
            let reply = try server.command(["EVAL", KnownAnswers.frame, "0", program])
            // Redis shows the sign of NaN, which depends on the processor.
            let theirs = reply.split(separator: "\r\n").dropFirst().joined(separator: "\r\n")
                .replacingOccurrences(of: "-nan", with: "nan")
            let ours = answer(interpreter, program).replacingOccurrences(of: "-nan", with: "nan")
            #expect(ours == theirs, "\(seed)\n\(program)")
        }
    }

    @Test("tables, functions and coroutines have the same names in each run")
    func names() throws {
        let interpreter = LuaInterpreter(LuaEnvironment())
        let script = try LuaScript(
            Array("return tostring({}) .. tostring(function() end) .. tostring({}) .. tostring(type)".utf8)
        )
        let first = try interpreter.run(script).string?.text
        #expect(try interpreter.run(script).string?.text == first)
        #expect(try resultInNewInterpreter(of: script) == first)
        #expect(first?.hasPrefix("table: 0x000000100001function: 0x000000100002table: 0x000000100003") == true)
    }

    /// A result lives in its interpreter's heap, so it has to be copied before the interpreter is freed.
    private func resultInNewInterpreter(of script: LuaScript) throws -> String? {
        try withExtendedLifetime(LuaInterpreter(LuaEnvironment())) { try $0.run(script).string?.text }
    }

    @Test("pairs goes through the array first, and then through the other keys in the order of their insertion")
    func order() throws {
        let script = try LuaScript(
            Array(
                """
                local t = {z = 1, 'one', a = 2, 'two'}
                t.m = 3 t[10] = 4 t[3] = 'three' t.a = nil t.b = 5 t[true] = 6 t.a = 7
                local keys = {}
                for key in pairs(t) do keys[#keys + 1] = tostring(key) end
                return table.concat(keys, ' ')
                """.utf8
            )
        )
        #expect(try resultInNewInterpreter(of: script) == "1 2 3 z m 10 b true a")
    }

    @Test("math.random depends on what the host gives")
    func random() throws {
        let interpreter = LuaInterpreter(LuaEnvironment())
        let script = try LuaScript(Array("return math.random(1000000)".utf8))
        let first = try interpreter.run(script, random: 1).number
        #expect(try interpreter.run(script, random: 1).number == first)
        #expect(try interpreter.run(script, random: 2).number != first)
    }
}
