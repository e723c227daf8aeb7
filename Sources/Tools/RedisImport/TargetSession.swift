import DequeModule
import RESP

/// A pipelined connection to a node. Replies arrive in the order of the commands.
package struct TargetSession<Label: Sendable>: Sendable {
    package struct Reply {
        package let label: Label
        package let value: RESPValue
    }

    /// The bytes to send to the node.
    package var output: [UInt8] = []
    /// The size of the commands in flight, in bytes.
    package private(set) var unanswered = 0
    private var waiting: Deque<(label: Label, size: Int)> = []
    private var parser: RESPReplyParser
    private var input: [UInt8] = []
    /// What the server has sent unasked, in RESP3. The caller empties the array.
    package var pushes: [[RESPValue]] = []

    package init() {
        var limits = RESPReplyLimits()
        limits.bulk = 1 << 40
        parser = RESPReplyParser(limits: limits)
    }

    package var isIdle: Bool { waiting.isEmpty }

    package mutating func send(_ words: [[UInt8]], _ label: Label) {
        let before = output.count
        RESPCommandEncoder.append(words, to: &output)
        let size = output.count - before
        unanswered += size
        waiting.append((label, size))
    }

    package mutating func send(_ words: String..., label: Label) { send(words.map { Array($0.utf8) }, label) }

    package mutating func receive(_ bytes: UnsafeRawBufferPointer) throws(RESPReplyError) -> [Reply] {
        input.append(contentsOf: bytes)
        var position = 0
        var replies: [Reply] = []
        while let value = try next(&position) {
            if case .push(let elements) = value {
                pushes.append(elements)
                continue
            }
            guard let request = waiting.popFirst() else { throw .malformed("an unexpected reply") }
            unanswered -= request.size
            replies.append(Reply(label: request.label, value: value))
        }
        input.removeFirst(position)
        return replies
    }

    private mutating func next(_ position: inout Int) throws(RESPReplyError) -> RESPValue? {
        do {
            return try input.withUnsafeBytes { raw in try parser.next(raw, from: &position) }
        } catch let error as RESPReplyError {
            throw error
        } catch {
            throw .malformed("answer")
        }
    }
}

/// A connection whose caller waits for the replies to all of its commands. It handles many commands per call, because
/// the calling module is compiled without optimization.
package struct QuestionSession {
    private var session = TargetSession<Void>()

    package init() {}

    package var output: [UInt8] {
        get { session.output }
        _modify { yield &session.output }
    }

    package mutating func takePushes() -> [[RESPValue]] { exchange(&session.pushes, with: []) }

    package mutating func send(_ commands: [[[UInt8]]]) { for words in commands { session.send(words, ()) } }

    package mutating func receive(_ bytes: UnsafeRawBufferPointer) throws(RESPReplyError) -> [RESPValue] {
        try session.receive(bytes).map(\.value)
    }
}

/// What was not imported, with a count and one example for each reason.
package struct Refusals: Equatable, Sendable {
    package struct Row: Equatable, Sendable {
        package let reason: String
        package var count: Int
        package let example: String
    }

    package private(set) var rows: [Row] = []

    package init() {}

    package init(merging lists: [Refusals]) { for row in lists.flatMap(\.rows) { add(row) } }

    package var isEmpty: Bool { rows.isEmpty }

    package mutating func add(_ reason: String, _ example: [UInt8]) {
        add(Row(reason: reason, count: 1, example: String(decoding: example.prefix(64), as: UTF8.self)))
    }

    private mutating func add(_ row: Row) {
        guard let index = rows.firstIndex(where: { $0.reason == row.reason }) else { return rows.append(row) }
        rows[index].count += row.count
    }
}

/// Why an import cannot continue as it is.
package enum TargetFailure: Error, Equatable {
    /// A retry will not help.
    case refused(String)
    /// It is unknown which commands took effect, so the import must start over.
    case interrupted(String)
}

extension TargetFailure {
    /// Returns the failure that an error of a node means for the whole import, or nil if it concerns one command.
    static func of(_ error: String) -> TargetFailure? {
        if error.hasPrefix("OOM") { return .refused("the keys need more memory than keys.max_memory: \(error)") }
        if error.hasPrefix("NOAUTH") || error.hasPrefix("READONLY") { return .refused(error) }
        return isTemporary(error) ? .interrupted(error) : nil
    }

    /// True if the command was definitely not executed because there was no quorum.
    package static func isTemporary(_ error: String) -> Bool {
        error.hasPrefix("LOADING") || error.hasPrefix("CLUSTERDOWN")
    }
}
