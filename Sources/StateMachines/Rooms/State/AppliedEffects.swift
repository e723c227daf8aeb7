import Primitives

/// The effects of applied entries, in order: those in `listed`, and then `appends`.
///
/// Most effects say that a plain publish was appended. Those at the end are only numbers that point into their entries,
/// so that nothing is retained for a message that nobody wants.
package struct AppliedEffects: Sendable {
    /// Stands for `Effect.published` with a publication.
    package struct Append: Sendable {
        package let relay: RelayID
        package let sequence: UInt64
        package let position: Position
        let timestamp: Timestamp
        /// The row in `entries`, and the ranges in that entry.
        let entry: Int
        let room: Range<Int>
        let body: Range<Int>
    }

    package var listed: [PartitionState.Effect] = []
    package internal(set) var appends: [Append] = []
    var entries: [[UInt8]] = []

    package init() {}

    package var count: Int { listed.count + appends.count }
    package var isEmpty: Bool { count == 0 }
    package var capacity: Int { listed.capacity + appends.capacity + entries.capacity }

    package func room(of append: Append) -> RoomName { RoomName(entries[append.entry][append.room]) }

    package func publication(of append: Append) -> Publication {
        let body = entries[append.entry][append.body]
        return Publication(offset: append.position.offset, timestamp: append.timestamp, body: body)
    }

    /// Turns `appends` into effects, so that `listed` has all.
    package mutating func listAll() {
        guard !appends.isEmpty else { return }
        for append in appends {
            listed.append(
                .published(
                    relay: append.relay,
                    sequence: append.sequence,
                    room: room(of: append),
                    outcome: .appended(append.position),
                    publication: publication(of: append)
                )
            )
        }
        appends.clear()
    }

    /// Keeps the capacity.
    package mutating func clear() {
        listed.clear()
        appends.clear()
        entries.clear()
    }
}
