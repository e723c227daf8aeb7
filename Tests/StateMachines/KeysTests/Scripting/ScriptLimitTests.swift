import Primitives
import Testing

@testable import Keys

@Suite("Limits of scripts") struct ScriptLimitTests {
    private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

    @Test("scripts take up to 16 MiB, and one from EVAL stays once it is loaded")
    func cache() {
        var cache = ScriptCache()
        // Each script costs 1 KiB besides its source.
        let half = 8_388_608 - 1024
        let steps: [(name: Int, bytes: Int, isLoaded: Bool, isTaken: Bool, count: Int)] = [
            (1, half, false, true, 1), (2, half, false, true, 2), (1, half, true, true, 2),
            (3, half + 1, true, false, 2), (3, 0, false, true, 2), (4, half, false, true, 2),
            (4, half, true, true, 2), (5, 0, false, false, 2),
        ]
        for step in steps {
            let isTaken = cache.add(SHA1(zeros(step.name)), zeros(step.bytes), isLoaded: step.isLoaded)
            #expect(isTaken == step.isTaken, "\(step)")
            #expect(cache.count == step.count, "\(step)")
        }
        var redis = KeyspaceSession()
        redis.keys.scripts = cache
        let replies = ["SCRIPT LOAD return", "EVAL return(1) 0"].map { redis($0) }
        #expect(replies[0].hasPrefix("ERR the loaded scripts take all memory"))
        #expect(replies[1] == "1")
        cache.removeAll()
        for isLoaded in [false, true] { cache.add(SHA1(zeros(0)), [], isLoaded: isLoaded) }
        for name in 1...501 { cache.add(SHA1(zeros(name)), [], isLoaded: false) }
        #expect(cache.count == 501, "500 from EVAL, and the loaded one")
    }

    @Test("libraries take up to 16 MiB together, not counting one that is replaced")
    func libraries() {
        var libraries = FunctionLibraries()
        let steps: [(UInt8, Int, Bool)] = [(1, 16_777_215, true), (2, 1, true), (2, 1, true), (3, 1, false)]
        for (name, count, fits) in steps {
            let library = FunctionLibraries.Library(name: [name], source: zeros(count), functions: [])
            let isTaken = (try? libraries.add(library)) != nil
            #expect(isTaken == fits)
        }
    }

    @Test("a library has 10 million instructions to load, and a result may be nested 500 deep")
    func runs() {
        var redis = KeyspaceSession()
        let reply = redis(words: ["FUNCTION", "LOAD", "#!lua name=a\nwhile true do end"].map { Array($0.utf8) })
        #expect(reply.hasSuffix("more than 10000000 instructions (FUNCTION LOAD timeout)"))
        for (depth, ending) in [(500, "*0\r\n"), (501, "stack limit\r\n")] {
            let words = KeyspaceSession.split("EVAL \"local t = {} for i = 2, \(depth) do t = {t} end return t\" 0")
            let text = String(decoding: redis.raw(words), as: UTF8.self)
            #expect(text.hasSuffix(ending))
        }
    }

    @Test("a command costs 300 instructions, and more for its arguments, its reply and the memory that it moves")
    func charges() {
        var redis = KeyspaceSession()
        let least: KeyValuePairs<String, Int> = [
            "call('ping')": 300, "call('setrange', 'k', 63999, 'x')": 1300, "call('get', 'k')": 8300,
            "call('del', 'k')": 1300, "call('exists', s)": 1300, "call('publish', 'c', s)": 1300, "sha1hex(s)": 8000,
        ]
        for (work, count) in least {
            let script = "local s, t = ('x'):rep(16000), os.clock() redis.\(work) return (os.clock() - t) * 50e6 + 0.5"
            let cost = Int(redis("EVAL \"\(script)\" 0")) ?? 0
            #expect(cost >= count, "\(work)")
        }
    }

    @Test("a note keeps 1 KiB of a refused name and 4 KiB of a call")
    func notes() {
        #expect(ScriptNote.refused(.key, zeros(1025)) == ScriptNote.refusal(.key, zeros(1024)))
        let shown = ScriptNote.call(database: 0, [zeros(4000), zeros(95)])
        #expect(StoredCall([zeros(4000), zeros(96), zeros(1)]).lend(ScriptNote.made) == shown)
    }

    @Test("a script is slow from an effort of 20,000, and owes up to 32 quick runs unless it has stalled")
    func probation() {
        var history = ScriptHistory()
        let script = BorrowedBytes(start: ("script" as StaticString).utf8Start, count: 6)
        let efforts: [Int] = [19_999, 20_000, 20_000, 20_000, 20_000, 20_000, 199_999, 200_000]
        var owed: [Int] = []
        for effort in efforts {
            for _ in 0..<2 { history.note(script, .init(), instructions: 2500, visits: effort - 100) }
            var runs = 0
            while runs < 1000, history.isSlow(script, .init()) {
                history.note(script, .init(), instructions: 0, visits: 0)
                runs += 1
            }
            owed.append(runs)
        }
        #expect(owed == [0, 2, 4, 8, 16, 32, 32, 500])
        #expect(history.totalEffort == 1_039_996)
        for size in [10, 0] { history.note(script, .init(elements: size, number: size), instructions: 0, visits: 0) }
        for (size, isSlow) in [(1020, false), (1021, true)] {
            #expect(history.isSlow(script, ScriptHistory.Input(elements: size)) == isSlow)
            #expect(history.isSlow(script, ScriptHistory.Input(number: size)) == isSlow)
        }
    }
}
