import Keys
import Primitives

/// An entry or a read that would hold up the event loop, such as `KEYS *` or a long script.
///
/// Another thread runs it on a copy of the keys, which shares all that the command does not change. The replica keeps
/// the state from before, for its status and for snapshots, runs no other command, and continues with Raft. Then the
/// copy becomes its state.
///
/// `@unchecked`: the object belongs to the other thread from `StorageRequest.runSlowCommand` until `onSlowCommandDone`.
package final class SlowCommand: @unchecked Sendable {
    enum Work {
        case committed(Entry)
        /// An entry for the state from which an owner answers early.
        case ahead(index: LogIndex, data: [UInt8])
        case read(KeyOwner.Read, at: Timestamp)
    }

    /// Roughly the number of elements that a command visits per millisecond.
    static let effortPerMillisecond = 4000

    let group: GroupID
    let work: Work
    let began: Instant
    /// The longest reply to a read.
    private let replyBytes: Int
    private var state: KeyPartition?
    private(set) var effects: [KeyPartition.Effect] = []
    /// The answer to a read.
    private(set) var outcome = KeyOutcome.unknown
    /// The entry cannot be applied.
    private(set) var failure: DecodeError?

    init(_ work: Work, of group: GroupID, on state: KeyPartition, at now: Instant, replyBytes: Int) {
        (self.work, self.group, self.state, began, self.replyBytes) = (work, group, state, now, replyBytes)
    }

    package func run() {
        guard var keys = state.take() else { preconditionFailure("a command runs once") }
        do throws(DecodeError) {
            switch work {
            case .committed(let entry): try keys.apply(index: entry.index, data: entry.data, into: &effects)
            case .ahead(let index, let data): try keys.apply(index: index, data: data, into: &effects)
            case .read(let read, let time):
                outcome = read.batch.withUnsafeBytes { batch in
                    // Short turns keep a pipeline from taking the memory that other clients wait for.
                    let room = KeyBatch.isResumable(batch) ? QuickReads.batchBytes : replyBytes
                    let allowance = ReplyAllowance(limit: replyBytes, room: room)
                    return (try? keys.read(batch, from: read.relay, now: time, allowance: allowance)) ?? .unknown
                }
            }
        } catch {
            failure = error
        }
        state = keys
    }

    func takeState() -> KeyPartition {
        guard let keys = state.take() else { preconditionFailure("the state is taken once") }
        return keys
    }
}

/// Something that takes long to free, such as a list of ten million elements. Whoever holds this object holds no
/// reference to it after `free`, so the thread that calls it does the work.
package final class Garbage: @unchecked Sendable {
    private var content: (any Sendable)?

    package init(_ content: consuming any Sendable) { self.content = content }

    package func free() { content = nil }
}
