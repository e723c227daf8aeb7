import Lua
import Primitives

/// How much one script may do. A script that is stopped keeps its writes, so all replicas must stop it at the same
/// point, in a replay too. The limits therefore follow from the log.
extension Keyspace {
    /// `scriptInstructions` until the log names another number. Logs rely on it, so it must never change.
    ///
    /// This many take about ten seconds if most are spent on commands. A queue needs a few thousand to add a job, and
    /// about 1,300 for each job that it removes in bulk.
    package static let initialScriptInstructions = 1_000_000_000
    private static let formerScriptInstructions = 100_000_000

    /// A script that may run for longer also has more to remember, such as the ids of all jobs that it removes.
    @inline(__always)
    var scriptLimits: LuaLimits {
        let instructions = level >= FeatureLevel.longScripts ? scriptInstructions : Keyspace.formerScriptInstructions
        let mebibytes = max(128, instructions / (Keyspace.initialScriptInstructions / 128))
        return LuaLimits(instructions: instructions, bytes: mebibytes << 20, depth: 16_000)
    }

    package static func readScriptInstructions(_ reader: inout ByteReader) throws(DecodeError) -> Int {
        try reader.readCount(limit: 1 << 40, "instructions of a script")
    }
}
