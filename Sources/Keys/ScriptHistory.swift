import Primitives

/// Which scripts have been slow on this replica. Nothing tells how long a script will take, except its earlier runs.
///
/// Scripts are known by the first argument of their calls: their text, their digest, or the name of a function.
struct ScriptHistory {
    /// So many instructions take a few milliseconds.
    private static let slowInstructions = 500_000
    /// A script that was slow once counts as slow until it has been quick so many times in a row.
    private static let probation = 100
    private static let scriptsMax = 4096
    private static let slowWords = ["for", "while", "repeat", "function", "'keys'", "'KEYS'", "\"keys\"", "\"KEYS\""]
        .map { Array($0.utf8) }

    /// The quick runs that each script still owes, by its checksum.
    private var owed: [UInt32: Int] = [:]

    /// A script that has not run yet counts as slow, unless its text shows no loop and no call of KEYS. Some programs
    /// send another text with each call.
    func isSlow(_ script: [UInt8]) -> Bool {
        if let runs = owed[CRC32C.checksum(script)] { return runs > 0 }
        let isText = script.contains(UInt8(ascii: " ")) || script.contains(UInt8(ascii: "("))
        return !isText
            || ScriptHistory.slowWords.contains { word in
                script.indices.contains { script[$0] == word[0] && script[$0...].starts(with: word) }
            }
    }

    /// - Parameter visits: the elements that its commands have visited, each of which takes as long as 25 instructions.
    mutating func note(_ script: [UInt8], instructions: Int, visits: Int) {
        if owed.count >= ScriptHistory.scriptsMax { owed = [:] }
        let isSlow = instructions / 25 + visits >= ScriptHistory.slowInstructions / 25
        let name = CRC32C.checksum(script)
        owed[name] = isSlow ? ScriptHistory.probation : max(0, owed[name, default: 0] - 1)
    }
}
