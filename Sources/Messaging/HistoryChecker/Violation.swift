/// The kinds of violation. Where Jepsen's Kafka workload has a name for one, that name is used.
package enum ViolationName: String, Sendable, CaseIterable {
    /// a: two messages at one offset.
    case inconsistentOffsets = "inconsistent-offsets"
    /// b: a message of an idempotent producer at two offsets.
    case duplicate
    /// c: an offset without a message between offsets with one.
    case hole
    /// c: a message that nobody published, or one received before it was published.
    case phantom
    /// c: a message whose publish was definitely refused.
    case abortedRead = "G1a"
    /// d: an acknowledged message that is in no log.
    case lostWrite = "lost-write"
    /// d: a message that was delivered, but is not in the final log.
    case precommittedRead = "precommitted-read"
    /// e: a producer's messages are not in the order of their sequence numbers.
    case nonmonotonicSend = "nonmonotonic-send"
    /// f: a message that was published after another one's acknowledgement has a lower offset.
    case realTimeOrder = "realtime-order"
    /// g: a read of the last offset returned less than what was acknowledged before it began.
    case staleRead = "stale-read"
    /// g: a read of the last offset returned more than what had been published when it ended.
    case futureRead = "future-read"
    /// h: a session missed a message without being told.
    case pollSkip = "poll-skip"
    /// h: a session's offsets went back without an announcement, or below what it had acknowledged.
    case nonmonotonicPoll = "nonmonotonic-poll"
    /// i: a stored cursor is below a commit that was answered, or below an earlier read.
    case lostCursor = "lost-cursor"
    /// i: a stored cursor is above everything that was ever committed.
    case phantomCursor = "phantom-cursor"
    /// j: replicas differ at a common index, or a replica has not caught up.
    case divergentReplicas = "divergent-replicas"
    /// k: there was no acknowledged publish for longer than allowed.
    case unavailable
    /// k: a message that no session received, although one should have.
    case unseen

    /// The letter of the check, a to k.
    package var check: Character {
        switch self {
        case .inconsistentOffsets: "a"
        case .duplicate: "b"
        case .hole, .phantom, .abortedRead: "c"
        case .lostWrite, .precommittedRead: "d"
        case .nonmonotonicSend: "e"
        case .realTimeOrder: "f"
        case .staleRead, .futureRead: "g"
        case .pollSkip, .nonmonotonicPoll: "h"
        case .lostCursor, .phantomCursor: "i"
        case .divergentReplicas: "j"
        case .unavailable, .unseen: "k"
        }
    }
}

/// A violated guarantee, with the data to find it in the history.
package struct Violation: Equatable, Sendable, CustomStringConvertible {
    package var name: ViolationName
    package var room: String
    package var offset: UInt64
    package var message: UInt64
    /// The index of the record that shows the violation, if there is a single one.
    package var record: Int?
    package var detail: String

    package init(
        _ name: ViolationName,
        room: String,
        offset: UInt64 = 0,
        message: UInt64 = 0,
        record: Int? = nil,
        detail: String
    ) {
        self.name = name
        self.room = room
        self.offset = offset
        self.message = message
        self.record = record
        self.detail = detail
    }

    package var description: String { "\(name.rawValue) (\(name.check)) in \(room): \(detail)" }
}
