import Primitives
import RESP

/// Returns entries to their group. Source: https://redis.io/docs/latest/commands/xnack/
enum StreamReleaseCommands {
    static var commands: [Command] {
        [
            Command(
                "xnack",
                group: .stream,
                since: "8.8.0",
                arity: -7,
                flags: [.write, .fast],
                keys: [.key([.rw, .update])],
                summary: "Releases pending entries, so that any consumer can claim them immediately.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.xnack(call, &reply) }
        ]
    }
}

/// `SILENT|FAIL|FATAL IDS count id … [RETRYCOUNT count] [FORCE]`
private struct ReleaseOptions {
    private(set) var ids: [StreamID] = []
    private(set) var isForced = false
    private let isSilent: Bool
    private var fixedCount: Int64?

    init(_ call: Call) throws(CommandError) {
        isSilent = call.isWord(3, "silent")
        if call.isWord(3, "fatal") {
            fixedCount = .max
        } else if !isSilent, !call.isWord(3, "fail") {
            throw .message("ERR mode must be SILENT, FAIL, or FATAL")
        }
        var index = 4
        while index < call.count {
            let left = call.count - index - 1
            if call.isWord(index, "force") {
                isForced = true
            } else if left > 0, call.isWord(index, "retrycount") {
                index += 1
                fixedCount = try call.integer(index, in: 0...Int64.max, else: "Invalid RETRYCOUNT value, must be >= 0")
            } else if left > 0, call.isWord(index, "ids") {
                index += 1
                let count = Int(try call.integer(index, in: 1...Int64.max, else: "numids must be a positive integer"))
                guard count < left else { throw .message("ERR number of IDs doesn't match numids") }
                for offset in 1...count { ids.append(try call.streamID(index + offset)) }
                index += count
            } else {
                throw .message("ERR Unrecognized XNACK option '\(call.text(index))'")
            }
            index += 1
        }
        if ids.isEmpty { throw .message("ERR syntax error, expected IDS keyword") }
    }

    /// With SILENT, the last delivery does not count.
    func deliveryCount(after count: Int64) -> Int64 { fixedCount ?? (isSilent ? max(1, count) - 1 : count) }
}

extension Keyspace {
    /// Released entries belong to the consumer with the empty name, and have been idle since 1970.
    fileprivate mutating func xnack(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let released = try modify(StreamValue.self, call, call[1], creating: false) {
            (stream, keys) throws(CommandError) -> Int in
            guard let group = stream.find(group: call[2]) else { throw StreamCommands.noKeyOrGroup(call) }
            let options = try ReleaseOptions(call)
            var released = 0
            for id in options.ids {
                let known = stream[group: group].pending.find(id).map { stream[group: group].pending[$0].row }
                guard known != nil || options.isForced && stream.contains(id) else { continue }
                let nobody =
                    stream[group: group].find(consumer: [])
                    ?? stream[group: group].add(StreamGroup.Consumer(name: [], seenTime: keys.now))
                let count = options.deliveryCount(after: known?.count ?? 0)
                stream[group: group].assign(id, StreamGroup.Delivery(consumer: nobody, time: 0, count: count))
                released += 1
            }
            return released
        }
        guard let released else { throw StreamCommands.noKeyOrGroup(call) }
        // Readers with the option CLAIM may be waiting.
        if released > 0 { signalReady(call.database, call[1]) }
        reply.integer(released)
    }
}
