import Foundation
import Glibc
import Lua
import TestKit
import Testing

/// Scripts with what Redis 7.0 answers, in the files of `Answers`. Scripts are separated by blank lines, and the answer
/// is after `--> `.
///
/// `VENCEJO_UPDATE_ANSWERS=1` lets an installed redis-server regenerate the answers.
struct KnownAnswers {
    struct Record {
        var script: String
        var answer: String
    }

    static let directory = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Answers")
    static let names = ["language", "errors", "base", "strings", "tables", "math", "coroutines", "sandbox"]

    let file: URL
    var records: [Record]

    init(_ name: String) throws {
        file = KnownAnswers.directory.appending(path: name + ".lua")
        records = try String(contentsOf: file, encoding: .utf8).components(separatedBy: "\n\n").compactMap { text in
            let parts = text.trimmingCharacters(in: .newlines).components(separatedBy: "\n--> ")
            return parts[0].isEmpty ? nil : Record(script: parts[0], answer: parts.count > 1 ? parts[1] : "")
        }
    }

    func write() throws {
        let text = records.map { "\($0.script)\n--> \($0.answer)\n" }.joined(separator: "\n")
        try text.write(to: file, atomically: true, encoding: .utf8)
    }

    /// Runs the script of ARGV[1] and writes all that it returns, or its error, in one line of ASCII.
    static let frame = #"""
        local function show(value, depth)
            local kind = type(value)
            if kind == 'string' then
                return '"' .. string.gsub(value, '[%c"\\\128-\255]', function(c)
                    return string.format('\\%03d', string.byte(c))
                end) .. '"'
            elseif kind ~= 'table' then
                if kind == 'function' or kind == 'thread' then return kind end
                return tostring(value)
            end
            if depth > 3 then return '{...}' end
            local keys = {}
            for key in pairs(value) do keys[#keys + 1] = key end
            table.sort(keys, function(a, b)
                if type(a) ~= type(b) then return type(a) < type(b) end
                if type(a) == 'number' or type(a) == 'string' then return a < b end
                return tostring(a) < tostring(b)
            end)
            for i, key in ipairs(keys) do
                keys[i] = '[' .. show(key, depth + 1) .. ']=' .. show(value[key], depth + 1)
            end
            return '{' .. table.concat(keys, ' ') .. '}'
        end
        local function list(...)
            local parts = {}
            for i = 1, select('#', ...) do parts[i] = show((select(i, ...)), 0) end
            return table.concat(parts, ' ')
        end
        local main, message = loadstring(ARGV[1], '@user_script')
        if not main then return 'no script: ' .. message end
        return list(pcall(main))
        """#
}

@Suite(.serialized) struct KnownAnswerTests {
    @Test("scripts answer as in Redis 7.0", arguments: KnownAnswers.names)
    func answers(_ name: String) throws {
        let interpreter = LuaInterpreter(LuaEnvironment())
        let frame = try LuaScript(Array(KnownAnswers.frame.utf8), name: "frame")
        let known = try KnownAnswers(name)
        #expect(!known.records.isEmpty)
        for record in known.records {
            var answer: String
            do {
                answer = try interpreter.run(frame, arguments: [Array(record.script.utf8)]).string?.text ?? "no text"
            } catch {
                answer = "stopped: \(error.text)"
            }
            #expect(answer == record.answer, "\(record.script)")
        }
    }

    @Test(
        "the known answers are those of an installed redis-server",
        .enabled(if: RedisProcess.isInstalled),
        arguments: KnownAnswers.names
    )
    func redis(_ name: String) throws {
        let server = try RedisProcess(port: 7700 + Int(getpid() % 1000))
        defer { server.stop() }
        try server.start()
        var known = try KnownAnswers(name)
        for index in known.records.indices {
            let record = known.records[index]
            let reply = try server.command(["EVAL", KnownAnswers.frame, "0", record.script])
            let answer = reply.split(separator: "\r\n").dropFirst().joined(separator: "\r\n")
            let isUpdate = ProcessInfo.processInfo.environment["VENCEJO_UPDATE_ANSWERS"] != nil
            if isUpdate { known.records[index].answer = answer } else { #expect(record.answer == answer, "\(reply)") }
        }
        if ProcessInfo.processInfo.environment["VENCEJO_UPDATE_ANSWERS"] != nil { try known.write() }
    }
}
