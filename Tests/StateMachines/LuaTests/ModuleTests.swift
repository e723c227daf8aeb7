import Foundation
import Lua
import TestKit
import Testing

/// The libraries that Redis adds to those of Lua.
@Suite(.ownThread(nice: 5)) struct ModuleTests {
    static let modules = [JSONLibrary.module, MessagePackLibrary.module, StructLibrary.module, BitLibrary.module]
    static let names = ["cjson", "cmsgpack", "struct", "bit"]

    private let interpreter = LuaInterpreter(LuaEnvironment(ModuleTests.modules))
    private let frame: LuaScript

    init() throws { frame = try LuaScript(Array(KnownAnswers.frame.utf8), name: "frame") }

    private func answer(_ script: String) -> String {
        do {
            let limits = LuaLimits(instructions: 50_000_000, bytes: 64 << 20)
            let result = try interpreter.run(frame, arguments: [Array(script.utf8)], limits: limits)
            return result.string?.text ?? "no text"
        } catch {
            return "\(error.cause): \(error.text)"
        }
    }

    private static func answer(_ script: String, of server: RedisProcess) throws -> String {
        let reply = try server.command(["EVAL", KnownAnswers.frame, "0", script])
        return reply.split(separator: "\r\n").dropFirst().joined(separator: "\r\n")
    }

    @Test("scripts with the libraries of Redis answer as in Redis 7.0", arguments: ModuleTests.names)
    func answers(_ name: String) throws {
        let known = try KnownAnswers(name)
        #expect(!known.records.isEmpty)
        for record in known.records { #expect(answer(record.script) == record.answer, "\(record.script)") }
    }

    @Test("the known answers of the libraries are those of a redis-server", .enabled(if: RedisProcess.isInstalled))
    func redis() throws {
        let server = try RedisProcess(port: 9700 + Int(getpid() % 1000))
        defer { server.stop() }
        try server.start()
        let isUpdate = ProcessInfo.processInfo.environment["VENCEJO_UPDATE_ANSWERS"] != nil
        for name in ModuleTests.names {
            var known = try KnownAnswers(name)
            for index in known.records.indices {
                let record = known.records[index]
                let answer = try ModuleTests.answer(record.script, of: server)
                if isUpdate { known.records[index].answer = answer } else { #expect(record.answer == answer) }
            }
            if isUpdate { try known.write() }
        }
    }

    @Test("random calls of the libraries answer as in Redis", .enabled(if: RedisProcess.isInstalled))
    func randomCalls() throws {
        let server = try RedisProcess(port: 10_700 + Int(getpid() % 1000))
        defer { server.stop() }
        try server.start()
        let count = ProcessInfo.processInfo.environment["VENCEJO_LUA_PROGRAMS"].flatMap { UInt64($0) } ?? 400
        for seed in 0..<count {
            let script = RandomCalls.text(seed: seed)
            // Redis shows the sign of NaN, which depends on the processor.
            let theirs = try ModuleTests.answer(script, of: server).replacingOccurrences(of: "-nan", with: "nan")
            let ours = answer(script).replacingOccurrences(of: "-nan", with: "nan")
            #expect(ours == theirs, "\(seed)\n\(script)")
        }
    }

    @Test("a script's settings of cjson end with its run")
    func settings() {
        let change = "cjson.encode_max_depth(1) cjson.encode_number_precision(3) cjson.encode_sparse_array(true) "
        let use = "return cjson.encode_max_depth(), cjson.encode(1/3), cjson.encode_sparse_array()"
        let defaults = #"true 1000 "0.33333333333333" false 2 10"#
        #expect(answer(use) == defaults)
        #expect(answer(change + use) == #"true 1 "0.333" true 2 10"#)
        #expect(answer(use) == defaults)
        // They survive a collection, and are not mistaken for what a host keeps.
        let garbage = "for i = 1, 100000 do local t = {i} end "
        #expect(answer(change + garbage + use) == #"true 1 "0.333" true 2 10"#)
    }

    @Test("an encoded table has the order of pairs")
    func order() {
        let table = "local t = {z = 1, a = 2, 'x'} t.m = 3 "
        #expect(answer(table + "return (cjson.encode(t):gsub('\"', ''))") == #"true "{1:x,z:1,a:2,m:3}""#)
        let packed = #"true "\132\001\161x\161z\001\161a\002\161m\003""#
        #expect(answer(table + "return cmsgpack.pack(t)") == packed)
    }

    /// Small scripts with much work.
    private static let large = [
        "local t = {} for i = 1, 40 do t = {t, t} end return #cjson.encode(t)",
        "local t = {1} for i = 1, 14 do local u = {} for j = 1, 50 do u[j] = t end t = u end return #cmsgpack.pack(t)",
        "cjson.encode_sparse_array(false, 0) return cjson.encode({[2^30] = 1})",
        "local s = ('x'):rep(1000000) local t = {} for i = 1, 1000 do t[i] = s end return #cjson.encode(t)",
        "local s = ('x'):rep(1000000) local t = {} for i = 1, 1000 do t[i] = s end return #cmsgpack.pack(t)",
        "local s = ('x'):rep(1000000) return #struct.pack(('s'):rep(200), unpack((function() "
            + "local t = {} for i = 1, 200 do t[i] = s end return t end)()))",
        "local s = '[' .. ('{},'):rep(3000000) .. '1]' return #cjson.decode(s)",
        "local s = '\\221\\0\\45\\0\\0' .. ('\\144'):rep(3000000) return #cmsgpack.unpack(s)",
        "for i = 1, 1e6 do cjson.new() end",
        "local s = (' '):rep(1000000) .. '1' for i = 1, 1000 do cjson.decode(s) end",
        "local s = '\"' .. ('x'):rep(1000000) for i = 1, 1000 do pcall(cjson.decode, s) end",
        "local s = ('b'):rep(1000000) for i = 1, 1000 do struct.size(s) end",
    ]

    @Test("the libraries count their work and their memory", arguments: ModuleTests.large)
    func limits(_ script: String) {
        let answer = answer(script)
        #expect(answer.hasPrefix("instructions") || answer.hasPrefix("memory"), "\(script): \(answer)")
    }

    @Test("no depth of nesting needs more stack than a small thread has")
    func stack() throws {
        SmallThread.run { _ in
            let interpreter = LuaInterpreter(LuaEnvironment(ModuleTests.modules))
            let scripts = [
                "cjson.decode_max_depth(1e9) return cjson.decode(('['):rep(7990) .. (']'):rep(7990))",
                "cjson.encode_max_depth(1e9) local t = 1 for i = 1, 7990 do t = {t} end return cjson.encode(t)",
                "return cmsgpack.unpack(('\\145'):rep(3990) .. '\\1')",
                "local t = 1 for i = 1, 100000 do t = {t} end return cmsgpack.pack(t)",
            ]
            for text in scripts {
                #expect(throws: Never.self) { try interpreter.run(LuaScript(Array(text.utf8))) }
            }
            return nil
        }
    }
}
