import DequeModule
import Primitives

extension PartitionState {
    /// The position in the log at which a run of a room's messages begins.
    struct Anchor: Equatable, Sendable {
        /// The first offset of the run.
        var offset: UInt64
        /// No message before this run has a later timestamp.
        var timestamp: Timestamp
        /// Bytes of all message bodies of the room before this run.
        var bytesBefore: UInt64
        /// The log entry with the first message of the run, and the position of that message among the entry's
        /// publishes. For a moved run, the position among the runs that were moved to the entry. If the log before this
        /// entry was dropped, the message may be in a later entry: it is then the room's first one from here on.
        var index: LogIndex
        var ordinal: UInt32
        var isMoved = false
    }

    /// A queue of anchors that stores the first one inline. A quiet room has no other.
    struct Anchors: RandomAccessCollection, Sendable {
        private var later: Deque<Anchor> = []
        private(set) var first: Anchor?

        var startIndex: Int { 0 }
        @inline(__always) var endIndex: Int { first == nil ? 0 : 1 + later.count }
        @inline(__always) var last: Anchor? { later.last ?? first }

        subscript(row: Int) -> Anchor {
            @inline(__always) get { row == 0 ? first! : later[row - 1] }
            set { if row == 0 { first = newValue } else { later[row - 1] = newValue } }
        }

        mutating func append(_ anchor: Anchor) { if first == nil { first = anchor } else { later.append(anchor) } }

        mutating func removeFirst() { first = later.popFirst() }
    }
}
