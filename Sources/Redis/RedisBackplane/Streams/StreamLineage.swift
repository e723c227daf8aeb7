import Hubs
import Primitives
import RESP
import Rooms

/// The successive epochs of one numbering of a room's messages, oldest first.
///
/// When the server's history changes, the room begins a new epoch and keeps the surviving messages. The offsets
/// continue after them. Example: messages after offset 7 are lost, and the stream then contains `50-0 … 50-6, 90-7,
/// 90-8`. Epoch 90 has the offsets 1 to 9. A position in epoch 50 says nothing about the last two.
package struct StreamLineage: Equatable, Sendable {
    package struct Epoch: Equatable, Sendable {
        package var number: UInt64
        /// The last offset before the epoch's own first one.
        package var start: UInt64

        package init(_ number: UInt64, start: UInt64) {
            self.number = number
            self.start = start
        }

        /// The first epoch of a new stream. Its number is the time, unless that of the `former` stream is as high.
        init(at time: Timestamp, after former: UInt64) { self.init(max(time, former &+ 1), start: 0) }

        /// The epoch as the last-delivered id of a consumer group, which is how epochs are stored.
        package var groupID: StreamID { StreamID(number, start) }
    }

    /// Never empty. The last one is the current epoch.
    package let epochs: [Epoch]

    /// Epochs in `former` that cannot precede the current one are ignored.
    package init(_ current: Epoch, former: [Epoch] = []) {
        var epochs = [current]
        for epoch in former.sorted(by: { $0.number > $1.number })
        where epoch.number < epochs[0].number && epoch.start <= epochs[0].start {
            epochs.insert(epoch, at: 0)
        }
        self.epochs = epochs
    }

    package var current: Epoch { epochs[epochs.count - 1] }

    /// The former epochs that the current one continues, for hubs.
    var former: [HubMessage.FormerEpoch] {
        zip(epochs, epochs.dropFirst()).map { HubMessage.FormerEpoch(epoch: $0.number, end: $1.start) }
    }

    /// Where subscribers of another epoch continue: with the first epoch that began later than theirs. If an older
    /// stream has taken their stream's place, there is none, and they continue after its `lastOffset`.
    package func change(from epoch: UInt64, lastOffset: UInt64) -> EpochChange {
        let end = epochs.first { $0.number > epoch }?.start ?? lastOffset
        let isKnown = epochs.contains { $0.number == epoch }
        return EpochChange(newAfter: Position(epoch: current.number, offset: end), sharesHistory: isKnown)
    }

    /// The same epochs, in the form used to derive message ids.
    var origins: EpochLineage {
        former.reduce(into: EpochLineage()) { $0.close(at: Position(epoch: $1.epoch, offset: $1.end)) }
    }

    /// Returns the id of the entry with this offset.
    package func id(of offset: UInt64) -> StreamID {
        let epoch = epochs.last { $0.start < offset } ?? epochs[0]
        return StreamPosition.id(Position(epoch: epoch.number, offset: offset))
    }

    /// Returns the offset of an entry, or nil if it belongs to another numbering.
    package func offset(ofEntry id: StreamID) -> UInt64? {
        guard id.sequence != .max, epochs.contains(where: { $0.number == id.milliseconds && $0.start <= id.sequence })
        else { return nil }
        return id.sequence + 1
    }

    /// Returns the offset that a cursor at `id` has reached. `isTruncated` means that its consumer has seen messages
    /// that were lost. Returns nil if the cursor belongs to another numbering.
    package func resolveCursor(at id: StreamID) -> (offset: UInt64, isTruncated: Bool)? {
        for (index, epoch) in epochs.enumerated() {
            guard let offset = StreamPosition.offset(id, epoch: epoch.number) else { continue }
            let end = index + 1 < epochs.count ? epochs[index + 1].start : .max
            return (min(offset, end), offset > end)
        }
        return nil
    }
}
