import Primitives
import RESP
import Rooms

/// Converts a room's stream, page by page, into the `RoomPart`s that a cluster imports during a takeover. It stops
/// where the stream ended when the copy started.
package struct StreamCopy: Sendable {
    private static let page = 100
    private static let partBytes = 256 << 10
    /// The largest gap that is filled with placeholders. Messages before a larger gap are dropped.
    private static let gapLimit: UInt64 = 4096

    package let room: RoomName
    private let key: [UInt8]
    private let stream: StreamHead
    package private(set) var epoch: UInt64
    /// The offset of the first message that the cluster lacks.
    private var next: UInt64
    /// Timestamps come from several machines' clocks, but must not decrease within a room.
    private var lastTime: Timestamp = 0
    /// Messages were gone before they could be copied. Their idempotency keys are not in the parts.
    package private(set) var hasGaps: Bool

    /// - Parameters:
    ///   - history: the server's history of writes, or empty if it is unknown.
    ///   - configEpoch: that of a Redis Cluster master (see `SlotMigrations`).
    package init(_ room: RoomName, key: [UInt8], _ stream: StreamHead, history: String, configEpoch: UInt64 = 0) {
        self.room = room
        self.key = key
        self.stream = stream
        // After a failover, nobody may have used the room yet. Redis may have lost messages that clients have seen, so
        // the room begins a new epoch, as a node in Redis mode would begin one.
        let isTrusted = stream.history == nil || stream.history == history || history.isEmpty
        let mayHaveBeenAway = stream.stamp ?? configEpoch < configEpoch
        epoch = stream.head.epoch + (isTrusted && !mayHaveBeenAway ? 0 : 1)
        next = stream.head.first
        hasGaps = false
    }

    package var consumers: Int { stream.cursors.count }
    package var isComplete: Bool { next >= stream.head.next }

    /// The first part. Pass its outcome to `proceed(after:)`.
    package var beginning: RoomPart {
        let cursors = stream.cursors.filter { $0.consumer.count <= ConsumerName.limit }.map { cursor in
            RoomPart.Cursor(
                consumer: cursor.consumer,
                offset: min(cursor.offset, stream.head.next - 1),
                isOfFormerEpoch: cursor.isOfFormerEpoch || epoch != stream.head.epoch
            )
        }
        var part = RoomPart(room: room, epoch: epoch, first: stream.head.first, cursors: cursors)
        part.lineage = stream.lineage.origins
        if epoch != stream.head.epoch {
            part.lineage.close(at: Position(epoch: stream.head.epoch, offset: stream.head.next - 1))
        }
        return part
    }

    /// Takes the room's last position in the cluster. Returns false if `beginning` has to be sent once more, because an
    /// earlier pass has copied messages that Redis has lost since.
    package mutating func proceed(after position: Position) -> Bool {
        guard position.offset < stream.head.next else {
            epoch = position.epoch + 1
            return false
        }
        epoch = position.epoch
        next = position.offset + 1
        hasGaps = next == stream.head.first && next > 1
        return true
    }

    /// The command that reads the next page. Pass its reply to `take`.
    package var nextPage: RESPCommand {
        let (from, to) = (stream.lineage.id(of: next), stream.lineage.id(of: stream.head.next - 1))
        return RESPCommand(
            "XRANGE",
            RESPArgument(key),
            RESPArgument(from.description),
            RESPArgument(to.description),
            "COUNT",
            RESPArgument(StreamCopy.page)
        )
    }

    package mutating func take(_ page: RESPValue, at now: Timestamp) -> [RoomPart] {
        var parts: [RoomPart] = []
        var bytes = 0
        func add(_ body: ArraySlice<UInt8>, key: [UInt8] = []) {
            if parts.last?.publications.isEmpty != false || bytes >= StreamCopy.partBytes {
                parts.append(RoomPart(room: room, epoch: epoch, first: next))
                bytes = 0
            }
            parts[parts.count - 1].publications.append(Publication(offset: next, timestamp: lastTime, body: body))
            if (1...255).contains(key.count) {
                parts[parts.count - 1].keys.append(RoomPart.Key(key: key, offset: next, time: lastTime))
            }
            bytes += body.count
            next += 1
        }
        func skip(to offset: UInt64) {
            hasGaps = hasGaps || offset > next
            if offset - next > StreamCopy.gapLimit {
                next = offset
                parts.append(RoomPart(room: room, epoch: epoch, first: next))
            }
            while next < offset { add(StreamCopy.placeholder) }
        }
        let began = next
        for entry in (page.elements ?? []).compactMap(StreamEntry.init) {
            guard let offset = stream.lineage.offset(ofEntry: entry.id), (next..<stream.head.next).contains(offset)
            else { continue }
            lastTime = max(lastTime, min(entry.publication.timestamp, now))
            skip(to: offset)
            add(entry.publication.body, key: entry.key)
        }
        if next == began {
            lastTime = max(lastTime, now - min(now, 2))
            skip(to: stream.head.next)
        }
        return parts
    }

    /// The placeholder for a deleted message. It has already expired, so it is never delivered, and only shows up in
    /// the history, as null.
    private static let placeholder = MessageBody(payload: Array("null".utf8)[...], timeToLive: 1).encoded()[...]
}
