import Primitives

/// Why a read marker was not moved. The raw values are in the log and on the wire.
package enum MarkRefusal: UInt8, Sendable {
    /// The room's namespace keeps no markers.
    case notKept
    case wrongEpoch
    /// The room has not had that offset yet.
    case beyondEnd
    /// The room has `ReadRoom.markersMax` markers.
    case full
}

/// What a room keeps for unread counts: how far each user has read, and the messages that count.
package struct ReadRoom: Sendable {
    package static let markersMax = 250_000

    var messages = CountedMessages()
    private var markers: [UserKey: UInt64] = [:]
    /// `messages.floor` when the markers were last searched for useless ones.
    private var sweptFloor: UInt64 = 0

    init() {}

    var markerCount: Int { markers.count }

    /// 0 if the user has none.
    func marker(of user: UserKey) -> UInt64 { markers[user] ?? 0 }

    /// Returns false if there is no space for another marker.
    ///
    /// - Parameter last: the room's last offset.
    mutating func advance(_ user: UserKey, to offset: UInt64, last: UInt64) -> Bool {
        assert(offset > marker(of: user) && offset <= last, "a marker moves forward, within its room")
        // A full room forgets the markers that cover no retained message, before it refuses a new one.
        if markers.count >= ReadRoom.markersMax, markers[user] == nil {
            let floor = messages.floor ?? last
            if exchange(&sweptFloor, with: floor) != floor { markers = markers.filter { $0.value > floor } }
            guard markers.count < ReadRoom.markersMax else { return false }
        }
        markers[user] = offset
        return true
    }

    func encodeMarkers(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(markers.count))
        for (user, offset) in markers.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
            writer.write(user.rawValue)
            writer.writeVarint(offset)
        }
    }

    func encode(into writer: inout ByteWriter) {
        messages.encode(into: &writer)
        writer.writeVarint(sweptFloor)
        encodeMarkers(into: &writer)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        messages = try CountedMessages(from: &reader)
        sweptFloor = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: ReadRoom.markersMax, "read markers")) {
            markers[UserKey(rawValue: try reader.read())] = try reader.readVarint()
        }
    }
}
