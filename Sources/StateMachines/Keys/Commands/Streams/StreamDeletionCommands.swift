import Primitives
import RESP

/// Deletes entries with regard to consumer groups. Source: https://redis.io/docs/latest/commands/xdelex/
enum StreamDeletionCommands {
    static var commands: [Command] {
        [
            Command(
                "xackdel",
                group: .stream,
                since: "8.2.0",
                arity: -6,
                flags: [.write, .fast],
                keys: [.key([.rw, .update, .delete])],
                summary: "Acknowledges entries of a consumer group and removes them.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in
                try keys.deleteEntries(call, acknowledgingIn: call[2], &reply)
            },
            Command(
                "xdelex",
                group: .stream,
                since: "8.2.0",
                arity: -5,
                flags: [.write, .fast],
                keys: [.key([.rw, .delete])],
                summary: "Removes entries, with a choice of what happens in consumer groups.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in try keys.deleteEntries(call, acknowledgingIn: nil, &reply)
            },
        ]
    }
}

/// What happens when an entry is to be removed that consumer groups may still need.
enum ReferencePolicy {
    /// KEEPREF: the entry is removed, and stays pending.
    case keep
    /// DELREF: it is removed from the pending entries too.
    case delete
    /// ACKED: it is only removed if every group has read and acknowledged it.
    case acknowledged

    init?(_ word: BorrowedBytes) {
        switch word {
        case _ where Call.equals(word, "keepref"): self = .keep
        case _ where Call.equals(word, "delref"): self = .delete
        case _ where Call.equals(word, "acked"): self = .acknowledged
        default: return nil
        }
    }
}

/// `[KEEPREF|DELREF|ACKED] IDS count id …`, in any order.
private struct DeletionOptions {
    private(set) var policy: ReferencePolicy?
    /// The indices of the IDs.
    private(set) var ids = 0..<0

    init(_ call: Call, from first: Int) throws(CommandError) {
        var index = first
        while index < call.count {
            if policy == nil, let given = ReferencePolicy(call[index]) {
                policy = given
                index += 1
                continue
            }
            guard call.isWord(index, "ids"), index + 1 < call.count else { throw .syntax }
            let count = Int(
                try call.integer(index + 1, in: 1...Int64.max, else: "Number of IDs must be a positive integer")
            )
            index += 2
            guard count <= call.count - index else {
                throw .message("ERR The `numids` parameter must match the number of arguments")
            }
            ids = index..<index + count
            index += count
        }
        if ids.isEmpty { throw .message("ERR IDS option is required") }
    }
}

/// What these commands reply for each ID.
private enum DeletionOutcome: Int {
    case missing = -1
    case deleted = 1
    case stillNeeded = 2
}

extension Keyspace {
    fileprivate mutating func deleteEntries(
        _ call: Call,
        acknowledgingIn name: BorrowedBytes?,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        _ = try peek(StreamValue.self, call.database, call[1])
        let options = try DeletionOptions(call, from: name == nil ? 2 : 3)
        var outcomes = [DeletionOutcome](repeating: .missing, count: options.ids.count)
        let hasShrunk = try modify(StreamValue.self, call, call[1], creating: false) {
            (stream, _) throws(CommandError) -> Bool in
            let group = name.flatMap { stream.find(group: $0) }
            if name != nil, group == nil { return false }
            // All or nothing: if one ID is invalid, the stream does not change.
            var ids: [StreamID] = []
            for index in options.ids { ids.append(try call.streamID(index)) }
            let length = stream.length
            outcomes = ids.map { id in
                if let group, !stream[group: group].acknowledge(id) { return .missing }
                guard stream.release(id, options.policy ?? .keep) else { return .stillNeeded }
                return stream.remove(id) || group != nil ? .deleted : .missing
            }
            return stream.length < length
        }
        if hasShrunk == true {
            touch(call.database, call[1])
            notify(.stream, "xdel", call.database, call[1])
        }
        reply.array(outcomes.count)
        for outcome in outcomes { reply.integer(outcome.rawValue) }
    }
}
