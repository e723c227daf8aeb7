import Primitives

/// Predicts which calls of scripts are slow on this replica, from their earlier runs and the size of their input.
///
/// Scripts are known by the first argument of their calls: their text, their digest, or the name of a function.
struct ScriptHistory {
    /// What the work of a script usually grows with.
    struct Input {
        /// The size of its largest key.
        var elements = 0
        /// Its largest argument that could be a count.
        var number = 0

        func isMuchLarger(than other: Input) -> Bool {
            elements > 2 * other.elements + 1000 || number > 2 * other.number + 1000
        }
    }

    private struct Record {
        /// The largest input with which the script was quick.
        var quick = Input()
        /// How many more quick runs it needs to count as quick, after a slow run that its input did not explain.
        var owed = 0
        /// The least value of `owed` after such a run. It doubles with each slow run that was not predicted.
        var probation = 1
    }

    /// Visiting this many elements takes a few milliseconds.
    private static let slowEffort = 20_000
    /// A run on another thread copies a part of each large value that it changes, so probation is not free.
    private static let probationMax = 32
    /// After a run of tens of milliseconds, probation lasts until it has cost about as much as that run.
    private static let stallEffort = 10 * slowEffort
    /// About what it costs to run a script on another thread.
    private static let handOverEffort = 400
    private static let scriptsMax = 4096
    private static let loopWords = words("for while repeat function 'keys' 'KEYS' \"keys\" \"KEYS\"")
    /// Substrings that suggest commands that visit a whole value.
    private static let bulkWords = words("members getall hkeys hvals union inter diff sort -1")

    /// By the checksum of the script.
    private var records: [QuickKey: Record] = [:]
    /// The work of all runs, in visits of elements.
    private(set) var totalEffort = 0

    private static func words(_ text: String) -> [[UInt8]] { text.utf8.split(separator: 32).map { Array($0) } }

    private static func text(_ text: [UInt8], hasAnyOf words: [[UInt8]]) -> Bool {
        words.contains { word in text.indices.contains { text[$0] == word[0] && text[$0...].starts(with: word) } }
    }

    /// A script that has not run yet counts as slow, unless its text shows nothing that could be. Some clients send a
    /// different script with each call.
    func isSlow(_ script: BorrowedBytes, _ input: Input) -> Bool {
        if let record = records[ScriptHistory.name(of: script)] {
            return record.owed > 0 || input.isMuchLarger(than: record.quick)
        }
        let isText = script.contains(UInt8(ascii: " ")) || script.contains(UInt8(ascii: "("))
        if !isText || ScriptHistory.text(script.owned, hasAnyOf: ScriptHistory.loopWords) { return true }
        return input.elements >= ScriptHistory.slowEffort
            && ScriptHistory.text(script.map(KeyCommands.lower), hasAnyOf: ScriptHistory.bulkWords)
    }

    /// - Parameter visits: the elements that its commands have visited, each of which takes as long as 25 instructions.
    mutating func note(_ script: BorrowedBytes, _ input: Input, instructions: Int, visits: Int) {
        if records.count >= ScriptHistory.scriptsMax { records = [:] }
        let effort = instructions / 25 + visits
        totalEffort &+= effort
        ScriptHistory.note(effort, input, in: &records[ScriptHistory.name(of: script), default: Record()])
    }

    private static func name(of script: BorrowedBytes) -> QuickKey {
        QuickKey(UInt64(CRC32C.checksum(UnsafeRawBufferPointer(script))))
    }

    private static func note(_ effort: Int, _ input: Input, in record: inout Record) {
        if effort < slowEffort {
            record.owed = max(0, record.owed - 1)
            record.quick.elements = max(record.quick.elements, input.elements)
            record.quick.number = max(record.quick.number, input.number)
        } else if !input.isMuchLarger(than: record.quick) {
            if record.owed == 0 { record.probation = min(2 * record.probation, probationMax) }
            record.owed = max(record.owed, record.probation, effort >= stallEffort ? effort / handOverEffort : 0)
        }
    }
}
